import { useEffect, useState } from "preact/hooks";
import { type Query, withQuery } from "../api/http";
import type { StreamStatus, Topics } from "../api/types";
import { syncClock } from "./clock";
import { refreshSession } from "./session";
import { createStore } from "./store";

const SILENCE_MS_MAX = 15_000;
const RETRY_MS_MAX = 5_000;

/** The latest heartbeat, and when it arrived by `performance.now()`. */
export const heartbeat = createStore<{ at: number; status?: StreamStatus }>({ at: 0 });

export const resetHeartbeat = () => heartbeat.set({ at: performance.now() });

// Browsers allow six connections per host, so background tabs release theirs.
export const visible = createStore(!document.hidden);
document.addEventListener("visibilitychange", () => {
  resetHeartbeat();
  visible.set(!document.hidden);
});

/** Subscribes to topics. Earlier data stays until a changed query delivers its own. */
export function useStream<K extends keyof Topics>(topics: K[], query: Query = {}) {
  const [data, setData] = useState<Partial<Pick<Topics, K>>>({});
  const url = withQuery("v1/stream", { topics: topics.join(), ...query });
  const isVisible = visible.use();
  useEffect(() => {
    if (!isVisible) return;
    let source: EventSource | undefined;
    let timer = 0;
    let failures = 0;
    const reconnectIn = (ms: number) => {
      clearTimeout(timer);
      timer = setTimeout(connect, ms);
    };
    function connect() {
      source?.close();
      source = new EventSource(url);
      reconnectIn(SILENCE_MS_MAX);
      source.addEventListener("status", (event: MessageEvent<string>) => {
        const status = JSON.parse(event.data) as StreamStatus;
        failures = 0;
        syncClock(status.now);
        heartbeat.set({ at: performance.now(), status });
        reconnectIn(SILENCE_MS_MAX);
      });
      for (const topic of topics) {
        source.addEventListener(topic, (event: MessageEvent<string>) => {
          setData((old) => ({ ...old, [topic]: JSON.parse(event.data) as unknown }));
        });
      }
      source.onerror = () => {
        source?.close();
        reconnectIn(Math.min(1000 * ++failures, RETRY_MS_MAX));
        // EventSource hides the status code, so ask whether the session has ended.
        // If the node is down, the stale banner reports it.
        refreshSession().catch(() => {});
      };
    }
    connect();
    return () => {
      clearTimeout(timer);
      source?.close();
    };
  }, [url, isVisible]);
  return data;
}
