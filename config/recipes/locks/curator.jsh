// Reads the token of a LeaderLatch, with Curator 5.3 or later. Copy these lines into your program.
//
// Do not use getOurPath(). After a lost session, the latch queues again by itself, and that method returns the
// waiting znode. Its czxid is above the leader's, so it passes the fence, and locks the leader out.
latch.await();
Stat stat = client.checkExists().forPath(latch.getLastPathIsLeader());
if (stat == null) throw new IllegalStateException("the leadership is already lost");
long token = stat.getCzxid();
