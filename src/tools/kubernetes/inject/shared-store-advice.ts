/** The remedy in messages about replicas with separate stores. */
export const SHARED =
  'a store that they share (store: "postgres" or "etcd"). A new store lacks the marks, so follow "Changing the store" in the manual: scale to 0, copy the marks with store migrate, and apply the change last. If several Pods have served workers, use store resume instead of store migrate'
