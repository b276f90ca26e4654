import { useEffect, useState } from "preact/hooks";
import { type ApiError, get, toApiError } from "../api/http";
import { refreshSession } from "./session";
import { createStore } from "./store";
import { visible } from "./stream";

const INTERVAL_MS = 2000;
const generation = createStore(0);

/** Reloads all polled data now. */
export const refresh = () => generation.set(generation.get() + 1);

/** Loads `path` repeatedly. After a failure, the last data stays next to the error. */
export function usePoll<T>(path: string, load: (path: string) => Promise<T> = get) {
  const [state, setState] = useState<{ path: string; data?: T; error?: ApiError }>({ path });
  const isVisible = visible.use();
  useEffect(() => {
    if (!isVisible) return;
    let active = true;
    let timer = 0;
    async function poll() {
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
      const pause = result.error ? 0 : 5 * (performance.now() - began);
      timer = setTimeout(() => void poll(), Math.min(Math.max(INTERVAL_MS, pause), 15_000));
    }
    void poll();
    return () => {
      active = false;
      clearTimeout(timer);
    };
  }, [path, isVisible, generation.use()]);
  return state.path === path ? state : { path };
}
