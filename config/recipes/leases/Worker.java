// A lease from fencing-proxy, and an example that writes under it.
//
// Copy this file and replace the method `work`, or run the example with: java Worker.java
//
// Hold a lease with `try (var lease = Lease.acquire(...))`, and pass a key if the proxy has `clients`. Send requests
// with lease.newRequest and lease.send. Other work learns of a loss from lease.check() or lease.onLost(). Each
// response is held in memory. A release waits for only 3 seconds, and the lease then expires.
//
// To skip a scope whose older writes have not ended, pass Duration.ZERO as the takeoverTimeout, and catch
// Lease.BlockedException. The other causes are HeldException, LostException and UnreachableException.
//
// Keep the two system properties that the example sets, or Java repeats a read whose connection breaks. They apply to
// every HttpClient in the program: others then return a redirect instead of following it, and a login with an
// Authenticator fails with "Too many retries".
//
// Uploads:
// - Lease.fileBody(path), like every body of known length, is sent again after a restart of the proxy. So the
//   supplier of a stream with a length must open a new stream each time.
// - A stream without a length is sent only once, and chunked. Some APIs, such as Django on gunicorn, read a chunked
//   body as empty, and still respond 200.
// - An upload that a stopping proxy refuses can fail with a broken pipe or "header parser received no bytes", above
//   all if it has over 1 MB. It is then not sent again.
// - If a body is longer than its length, the API may get a complete request although the call fails. Send a part with
//   BodyPublishers.ofByteArray.
// - The checksum of a gzip file or a zip member is verified only at its end, and never in a zip file system. So the
//   API can get damaged bytes, even without an error, unless you extract the member with ZipInputStream first.

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.NANOSECONDS;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.security.SecureRandom;
import java.time.Duration;
import java.util.Arrays;
import java.util.Base64;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.regex.Pattern;

/** The example: leases a scope, writes three times, and releases the lease. */
class Worker {
  static final URI PROXY = URI.create("http://127.0.0.1:8080");
  // A scope that a route produces, or a name that it declares. Use Unicode escapes beyond ASCII:
  // Java 17 reads this file in the locale's encoding, so two workers could get different scopes.
  static final String SCOPE = "/jobs/17";
  static final Duration TTL = Duration.ofSeconds(15);
  static final Duration WAIT = Duration.ofMinutes(1);

  static void work(Lease lease) throws IOException, InterruptedException {
    for (int step = 1; step <= 3; step++) {
      var body = BodyPublishers.ofString("step " + step);
      var response = lease.send(lease.newRequest("/jobs/17/state").PUT(body).build());
      if (response.statusCode() / 100 != 2) {
        throw new IOException("the write failed: " + response.statusCode());
      }
    }
  }

  public static void main(String[] args) throws IOException, InterruptedException {
    // Without these, HttpClient repeats a GET or HEAD whose connection breaks. They apply to every
    // HttpClient of the program: none can then follow a redirect, or log in with an Authenticator.
    System.setProperty("jdk.httpclient.redirects.retrylimit", "1");
    System.setProperty("jdk.httpclient.disableRetryConnect", "true");

    // By default, SIGTERM would end the program without leaving the `try` block. So one shutdown
    // hook cancels the wait for the lease, and from the grant on, another stops the work.
    var main = Thread.currentThread();
    var cancelWait = new Thread(() -> interruptAndJoin(main));
    Runtime.getRuntime().addShutdownHook(cancelWait);

    try (var lease = Lease.acquire(PROXY, SCOPE, TTL, WAIT)) {
      Runtime.getRuntime().addShutdownHook(new Thread(() -> stopWork(main, lease)));
      Runtime.getRuntime().removeShutdownHook(cancelWait);
      work(lease);
    }
  }

  /** Ends the work before the release, so that it does not overlap with the next owner's work. */
  static void stopWork(Thread worker, Lease lease) {
    if (!isInExit(worker)) {
      interruptAndJoin(worker);
    }
    lease.close();
  }

  /** A thread that has called System.exit waits for the shutdown hooks, and never ends. */
  static boolean isInExit(Thread thread) {
    return Arrays.stream(thread.getStackTrace())
        .map(frame -> frame.getClassName() + "." + frame.getMethodName())
        .anyMatch("java.lang.Runtime.exit"::equals);
  }

  static void interruptAndJoin(Thread thread) {
    thread.interrupt();
    try {
      thread.join(10_000);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }
}

/** Holds a scope until it is closed, and is renewed in the background. Threads may share it. */
final class Lease implements AutoCloseable {
  /** Means that another worker holds the scope. */
  public static final class HeldException extends IOException {
    private static final long serialVersionUID = 1;

    HeldException(String response) {
      super("no lease: " + response);
    }
  }

  /** Means that older writes of the scope have not ended in time. */
  public static final class BlockedException extends IOException {
    private static final long serialVersionUID = 1;

    BlockedException(String response) {
      super("no lease: " + response);
    }
  }

  /** Means that the proxy has not responded, or cannot grant leases at the moment. */
  public static final class UnreachableException extends IOException {
    private static final long serialVersionUID = 1;

    UnreachableException(IOException cause) {
      super("no lease: no usable response", cause);
    }
  }

  /** Means that the work must stop. */
  public static final class LostException extends IOException {
    private static final long serialVersionUID = 1;

    LostException(String reason) {
      super("the lease is lost: " + reason);
    }
  }

  private static final String LEASES = "/_fencing/leases";
  private static final Duration RETRY_PAUSE = Duration.ofMillis(500);
  private static final Duration RELEASE_TIMEOUT = Duration.ofSeconds(3);
  private static final Duration REQUEST_TIMEOUT = Duration.ofSeconds(60);
  // Without a takeoverTimeout, a grant may take the proxy's default fence.takeoverTimeout.
  private static final Duration GRANT_TIMEOUT = Duration.ofSeconds(200);
  // With one, the proxy gets this much longer to respond.
  private static final Duration AFTER_TAKEOVER_TIMEOUT = Duration.ofSeconds(3);
  private static final Duration DEADLINE_CHECK_INTERVAL = Duration.ofSeconds(1);
  private static final Map<String, Integer> MILLIS_PER_UNIT =
      Map.of("ms", 1, "s", 1_000, "m", 60_000, "h", 3_600_000);
  private static final int MAX_BYTES_IN_MEMORY = 1 << 20;
  private static final HttpClient HTTP =
      HttpClient.newBuilder()
          .version(HttpClient.Version.HTTP_1_1)
          .followRedirects(HttpClient.Redirect.NEVER)
          .build();

  private final URI proxy;
  private final String scope;
  private final String key;
  private final CompletableFuture<String> lost = new CompletableFuture<>();
  private final ExecutorService background = Executors.newCachedThreadPool();
  // Until the grant, the request's retrySecret stands in for the lease's id.
  private String id = randomSecret();
  private String token;
  private volatile Duration ttl;
  private volatile long deadlineNanos;

  private Lease(URI proxy, String scope, Duration ttl, String key) {
    this.proxy = proxy;
    this.scope = scope;
    this.ttl = ttl;
    this.key = key;
  }

  /** Leases a scope. Waits up to {@code wait} for another holder, or for a proxy that is down. */
  public static Lease acquire(URI proxy, String scope, Duration ttl, Duration wait)
      throws IOException, InterruptedException {
    return acquire(proxy, scope, ttl, wait, null);
  }

  /** Leases a scope from a proxy that has {@code clients}. A null key means no key. */
  public static Lease acquire(URI proxy, String scope, Duration ttl, Duration wait, String key)
      throws IOException, InterruptedException {
    return acquire(proxy, scope, ttl, wait, key, null, null);
  }

  /**
   * Leases a scope under the name {@code holder}, which others see. {@code takeoverTimeout} limits
   * the wait for older writes, unless {@code wait} is longer. The last three arguments may be null.
   */
  public static Lease acquire(
      URI proxy,
      String scope,
      Duration ttl,
      Duration wait,
      String key,
      String holder,
      Duration takeoverTimeout)
      throws IOException, InterruptedException {
    var lease = new Lease(proxy, scope, ttl, key == null ? null : checkedKey(key));
    try {
      lease.start(lease.awaitGrant(holder, wait, takeoverTimeout));
      return lease;
    } catch (IOException | InterruptedException e) {
      lease.close();
      throw e;
    }
  }

  /** Throws if the lease is lost. Call this before each step of work. */
  public void check() throws LostException {
    if (timeUntil(deadlineNanos).isZero()) {
      lost.complete("it was not renewed in time");
    }
    if (lost.isDone()) {
      throw new LostException(lost.join());
    }
  }

  /** Returns a future that completes with the reason as soon as the lease ends. */
  public CompletableFuture<String> onLost() {
    return lost.copy();
  }

  /** Begins a request for {@link #send}, with the token. */
  public HttpRequest.Builder newRequest(String path) {
    var request =
        HttpRequest.newBuilder(uriOf(path))
            .header("Fencing-Token", token)
            .header("Fencing-Token-Scope", percentEncode(scope))
            .timeout(REQUEST_TIMEOUT);
    // A token with a seal needs no key.
    return token.contains("~") ? request : withKey(request);
  }

  /**
   * Returns a file as a request's body. Use this instead of BodyPublishers.ofFile, which trusts the
   * file's size: it sends nothing of a file in /proc, and fails if a file grows.
   */
  public static BodyPublisher fileBody(Path path) throws IOException {
    var file = Files.readAttributes(path, BasicFileAttributes.class);
    if (!file.isRegularFile()) {
      var stream = new FileInputStream(path.toFile());
      return BodyPublishers.ofInputStream(() -> stream);
    }
    if (file.size() <= MAX_BYTES_IN_MEMORY) {
      return BodyPublishers.ofByteArray(Files.readAllBytes(path));
    }
    var content = BodyPublishers.ofInputStream(() -> new FilePrefix(path, file));
    return BodyPublishers.fromPublisher(content, file.size());
  }

  /**
   * Sends a request from {@link #newRequest}, and returns its response, even a redirect. After an
   * exception, the API may or may not have received the request. The whole response is held in
   * memory.
   *
   * <p>The request waits while the proxy restarts, so a body of known length must yield the same
   * bytes each time. A large upload can still fail then, with a broken pipe. A GET or HEAD whose
   * connection breaks is sent only once, but only with the system properties that the example sets.
   *
   * <p>Warning: a body of unknown length, such as a pipe or another stream, is sent only once, and
   * chunked. Some APIs, such as Django on gunicorn, read a chunked body as empty, and still respond
   * with 200.
   */
  public HttpResponse<byte[]> send(HttpRequest request) throws IOException, InterruptedException {
    boolean canResend = request.bodyPublisher().map(body -> body.contentLength() >= 0).orElse(true);
    while (true) {
      try {
        var response = sendOnce(request);
        var result = header(response, "Fencing-Result");
        if (result.equals("stale") || result.equals("superseded")) {
          lost.complete("a newer owner has taken over");
        }
        check();
        // Only this header proves that the API has not received the request.
        if (!header(response, "Fencing-Stopping").equals("true") || !canResend) {
          return response;
        }
      } catch (ConnectException e) {
        // No connection was opened, so nothing was sent.
      }
      sleepWithinLease(RETRY_PAUSE);
    }
  }

  /** Releases the lease. If the proxy does not respond soon, the lease is left to expire. */
  @Override
  public synchronized void close() {
    if (background.isShutdown()) {
      return;
    }
    lost.complete("it was released");
    background.shutdownNow();
    // An interrupt, earlier or meanwhile, must not prevent the release.
    boolean interrupted = Thread.interrupted();
    long giveUp = System.nanoTime() + RELEASE_TIMEOUT.toNanos();
    while (true) {
      try {
        release(giveUp);
        break;
      } catch (InterruptedException e) {
        interrupted = true;
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
  }

  /** Makes one attempt, which the loss of the lease aborts. */
  private HttpResponse<byte[]> sendOnce(HttpRequest request)
      throws IOException, InterruptedException {
    check();
    var response = HTTP.sendAsync(request, BodyHandlers.ofByteArray());
    try {
      CompletableFuture.anyOf(response, lost).get();
      check();
      return response.get();
    } catch (ExecutionException e) {
      check();
      throw e.getCause() instanceof IOException ? (IOException) e.getCause() : new IOException(e);
    } finally {
      response.cancel(true);
    }
  }

  private void start(HttpResponse<String> response) throws IOException, InterruptedException {
    if (response.statusCode() == 409) {
      throw new HeldException("409 " + response.body());
    }
    if (response.statusCode() != 201) {
      throw new IOException("no lease: " + response.statusCode() + " " + response.body());
    }
    id = jsonValue(response.body(), "lease");
    token = jsonValue(response.body(), "token");
    // The grant's age is unknown, so work begins only after a renewal.
    deadlineNanos = System.nanoTime() + ttl.toNanos();
    renew();
    // Each task ends with an exception when the lease is lost or closed.
    background.submit(this::keepRenewing);
    background.submit(this::watchDeadline);
  }

  private HttpResponse<String> awaitGrant(String holder, Duration wait, Duration takeoverTimeout)
      throws IOException, InterruptedException {
    long giveUp = System.nanoTime() + wait.toNanos();
    long takeoverEnd = System.nanoTime() + (takeoverTimeout == null ? 0 : takeoverTimeout.toNanos());
    var name = holder == null ? "null" : jsonString(holder);
    while (true) {
      var rest = timeUntil(giveUp);
      // If the response is lost, the retrySecret gets the next attempt the same lease.
      var terms =
          String.format(
              "{\"scope\": %s, \"holder\": %s, \"ttl\": \"%sms\", \"wait\": \"%sms\", \"retrySecret\": \"%s\"}",
              jsonString(scope), name, ttl.toMillis(), rest.toMillis(), id);
      var request = leaseRequest("POST", "", terms);
      var timeout = rest.plus(GRANT_TIMEOUT);
      if (takeoverTimeout != null) {
        long limit = Math.round(timeUntil(takeoverEnd).toMillis() / 1000.0);
        request.header("Prefer", "wait=" + limit);
        timeout = AFTER_TAKEOVER_TIMEOUT.plusMillis(Math.max(rest.toMillis(), limit * 1000));
      }
      try {
        return call(request, timeout);
      } catch (IOException e) {
        var failure = refusalOf(e);
        // The proxy may end its wait for older writes before the takeoverTimeout.
        boolean isEarly =
            failure instanceof BlockedException && timeUntil(takeoverEnd).compareTo(RETRY_PAUSE) > 0;
        if (timeUntil(giveUp).isZero() && !isEarly) {
          throw failure;
        }
      }
      sleep(RETRY_PAUSE);
    }
  }

  /** Classifies an exception of {@link #call}. */
  private static IOException refusalOf(IOException e) {
    var message = String.valueOf(e.getMessage());
    if (message.contains("problem:lease-busy")) {
      return new BlockedException(message);
    }
    // With lease-full, many others wait for the holder.
    return message.contains("problem:lease-full")
        ? new HeldException(message)
        : new UnreachableException(e);
  }

  /** Tries until a renewal succeeds, or the lease is lost. */
  private void renew() throws LostException, InterruptedException {
    while (true) {
      check();
      long sent = System.nanoTime();
      try {
        var response = call(leaseRequest("POST", "/" + id + "/renew", ""), ttl.dividedBy(4));
        if (response.statusCode() == 200) {
          // After a crash of the proxy, this can be less than the requested TTL.
          ttl = ttlOf(response.body());
          deadlineNanos = sent + ttl.toNanos();
          return;
        }
        if (response.statusCode() == 410) {
          lost.complete("the proxy has ended it");
        }
      } catch (IOException e) {
        // The proxy may be back before the deadline.
      }
      sleep(RETRY_PAUSE);
    }
  }

  private Void keepRenewing() throws LostException, InterruptedException {
    while (true) {
      sleep(ttl.dividedBy(3));
      renew();
    }
  }

  private Void watchDeadline() throws LostException, InterruptedException {
    while (true) {
      // A renewal with a shorter TTL can make the deadline earlier.
      sleepWithinLease(DEADLINE_CHECK_INTERVAL);
      check();
    }
  }

  private void release(long giveUp) throws InterruptedException {
    while (!timeUntil(giveUp).isZero()) {
      try {
        var path = "/" + id + "?scope=" + percentEncode(scope);
        call(leaseRequest("DELETE", path, ""), RELEASE_TIMEOUT);
        return;
      } catch (IOException e) {
        sleep(RETRY_PAUSE);
      }
    }
  }

  private HttpRequest.Builder leaseRequest(String method, String path, String json) {
    return withKey(HttpRequest.newBuilder(uriOf(LEASES + path)))
        .method(method, BodyPublishers.ofString(json))
        .header("Content-Type", "application/json");
  }

  /** Calls the lease API. Throws an IOException if a retry may succeed. */
  private HttpResponse<String> call(HttpRequest.Builder request, Duration timeout)
      throws IOException, InterruptedException {
    var response = HTTP.send(request.timeout(timeout).build(), BodyHandlers.ofString());
    int status = response.statusCode();
    if (status >= 500 || status == 408 || status == 429) {
      throw new IOException(status + " " + response.body());
    }
    return response;
  }

  private HttpRequest.Builder withKey(HttpRequest.Builder request) {
    return key == null ? request : request.header("Fencing-Key", key);
  }

  private void sleepWithinLease(Duration duration) throws InterruptedException {
    NANOSECONDS.sleep(Math.min(duration.toNanos(), timeUntil(deadlineNanos).toNanos()));
  }

  /** Appends the path. URI.resolve could lead to another host, which would get the token. */
  private URI uriOf(String path) {
    return URI.create(proxy.toString().replaceFirst("/$", "") + "/" + path.replaceFirst("^/", ""));
  }

  private static String header(HttpResponse<?> response, String name) {
    return response.headers().firstValue(name).orElse("");
  }

  private static Duration timeUntil(long nanoTime) {
    return Duration.ofNanos(Math.max(0, nanoTime - System.nanoTime()));
  }

  private static void sleep(Duration duration) throws InterruptedException {
    NANOSECONDS.sleep(duration.toNanos());
  }

  /** The error of HttpClient for an invalid header would quote the key. */
  private static String checkedKey(String key) {
    if (!key.strip().matches("[ -~]+")) {
      throw new IllegalArgumentException("key must be one line of printable ASCII");
    }
    return key.strip();
  }

  private static String randomSecret() {
    var bytes = new byte[16];
    new SecureRandom().nextBytes(bytes);
    return Base64.getUrlEncoder().withoutPadding().encodeToString(bytes);
  }

  /** URLEncoder writes a space as +, which the proxy would read as a plus sign. */
  private static String percentEncode(String text) {
    return URLEncoder.encode(text, UTF_8).replace("+", "%20");
  }

  /** Enough for a scope and a holder, which have no control characters. */
  private static String jsonString(String text) {
    return "\"" + text.replace("\\", "\\\\").replace("\"", "\\\"") + "\"";
  }

  /** Enough for a grant's id, token and TTL, which have no escapes. */
  private static String jsonValue(String json, String key) throws IOException {
    var matcher = Pattern.compile("\"" + key + "\":\"([^\"]*)\"").matcher(json);
    if (!matcher.find()) {
      throw new IOException("no lease: the response lacks \"" + key + "\"");
    }
    return matcher.group(1);
  }

  private static Duration ttlOf(String json) throws IOException {
    var matcher = Pattern.compile("(\\d+)(ms|s|m|h)").matcher(jsonValue(json, "ttl"));
    if (!matcher.matches()) {
      throw new IOException("the response lacks a TTL");
    }
    long count = Long.parseLong(matcher.group(1));
    return Duration.ofMillis(count * MILLIS_PER_UNIT.get(matcher.group(2)));
  }

  /** Reads a file up to the size that it had when it was measured. */
  private static final class FilePrefix extends InputStream {
    private final InputStream file;
    private long rest;

    FilePrefix(Path path, BasicFileAttributes measured) {
      try {
        var current = Files.readAttributes(path, BasicFileAttributes.class);
        if (!Objects.equals(current.fileKey(), measured.fileKey())) {
          throw new IOException(path + " was replaced by another file");
        }
        file = Files.newInputStream(path);
      } catch (IOException e) {
        throw new UncheckedIOException(e);
      }
      rest = measured.size();
    }

    @Override
    public int read() throws IOException {
      var one = new byte[1];
      return read(one) < 0 ? -1 : Byte.toUnsignedInt(one[0]);
    }

    @Override
    public int read(byte[] buffer, int offset, int length) throws IOException {
      int count = rest == 0 ? -1 : file.read(buffer, offset, (int) Math.min(length, rest));
      rest -= Math.max(count, 0);
      return count;
    }

    @Override
    public void close() throws IOException {
      file.close();
    }
  }
}
