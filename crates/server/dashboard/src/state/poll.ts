import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, get, toApiError } from "../api/http";
import { refreshSession } from "./session";
import { createStore } from "./store";
import { visible } from "./stream";

const INTERVAL_MS = 2000;
const generation = createStore(0);

/** Reloads all polled data now. */
export const refresh = () => generation.set(generation.get() + 1);

/**
 * Loads `path` repeatedly, or nothing without one. After a failure, the last data stays next to
 * the error.
 */
export function usePoll<T>(
  path: string | undefined,
  load: (path: string) => Promise<T> = get,
  intervalMs = INTERVAL_MS,
) {
  const [state, setState] = useState<{ path?: string; data?: T; error?: ApiError }>({ path });
  const isVisible = visible.use();
  useEffect(() => {
    if (!isVisible || !path) return;
    let active = true;
    let timer = 0;
    const poll = async () => {
      const began = performance.now();
      const result = await load(path).then(
        (data) => ({ data, error: undefined }),
        (error) => ({ error: toApiError(error) }),
      );
      if (!active) return;
      // The cookie can expire while the stream stays open.
      if (result.error?.status === 401 && path !== "session") refreshSession().catch(() => {});
      setState((old) => ({ ...(old.path === path ? old : { path }), ...result }));
      // Expensive reads are repeated less often.
      const pause = Math.max(intervalMs, Math.min(5 * (performance.now() - began), 15_000));
      const retry = result.error && (result.error.status < 400 || result.error.status >= 500);
      timer = setTimeout(() => void poll(), retry ? INTERVAL_MS : pause);
    };
    void poll();
    return () => {
      active = false;
      clearTimeout(timer);
    };
  }, [path, isVisible, generation.use()]);
  return state.path === path ? state : { path };
}

/** Loads once for each `key`, or not at all without one. */
export function useLoad<T>(key: string | undefined, load: () => Promise<T>) {
  const [state, setState] = useState<{ key?: string; data?: T; error?: ApiError }>({});
  useEffect(() => {
    if (!key) return setState({});
    let active = true;
    load().then(
      (data) => active && setState({ key, data }),
      (error) => active && setState({ key, error: toApiError(error) }),
    );
    return () => void (active = false);
  }, [key]);
  return state.key === key ? state : {};
}

/** Follows `value` once it has stopped changing, so that typing sends few requests. */
export function useSettled<T>(value: T) {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), 400);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

/** Keeps the previous data on the screen while a changed query loads. */
export function useLastLoaded<T>(data: T | undefined) {
  const last = useRef(data);
  return (last.current = data ?? last.current);
}
