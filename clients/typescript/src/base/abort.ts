const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/**
 * Calls `callback` when `signal` is or gets aborted, and returns a function that unsubscribes.
 * Callbacks share one listener, because Node.js warns of a leak when a signal has more than ten.
 */
export function onAbort(signal: AbortSignal | null | undefined, callback: () => void): () => void {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => {};
  const shared = callbacks.get(signal) ?? new Set();
  if (!callbacks.has(signal)) {
    callbacks.set(signal, shared);
    signal.addEventListener("abort", () => shared.forEach((each) => each()), { once: true });
  }
  shared.add(callback);
  return () => void shared.delete(callback);
}

/** Aborts `controller` together with `signal`, until the returned function is called. */
export function follow(signal: AbortSignal | null | undefined, controller: AbortController) {
  return onAbort(signal, () => controller.abort(signal?.reason));
}
