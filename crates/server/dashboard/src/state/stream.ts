import { useEffect, useState } from "preact/hooks";
import { type Query, withQuery } from "../api/http";
import type { Pool, StreamStatus, Topics } from "../api/stream-types";
import { isBucket } from "../ids";
import { syncClock } from "./clock";
import { refreshSession, useReadsAll } from "./session";
import { createStore } from "./store";

const SILENCE_MS_MAX = 15_000;
const RETRY_MS_MAX = 5_000;

/** The latest heartbeat, and when it arrived by `performance.now()`. */
export const heartbeat = createStore<{ at: number; status?: StreamStatus }>({ at: 0 });

export const resetHeartbeat = () => heartbeat.set({ at: performance.now() });

/** Why the node rejects a stream, if it does. */
export const rejection = createStore<{ url: string; detail: string } | undefined>(undefined);

/** EventSource hides error responses, so this repeats the request to read one. */
async function diagnose(url: string, signal: AbortSignal) {
  const response = await fetch(url, { signal });
  if (response.status === 401) return refreshSession();
  if (response.ok) return response.body?.cancel();
  const { detail } = (await response.json()) as { detail: string };
  rejection.set({ url, detail });
}

// Browsers allow six connections per host, so background tabs release theirs.
export const visible = createStore(!document.hidden);
document.addEventListener("visibilitychange", () => {
  visible.set(!document.hidden);
});

/** Subscribes to topics, if any. Earlier data stays until a changed query delivers its own. */
export function useStream<K extends keyof Topics>(topics: K[], query: Query = {}) {
  const [data, setData] = useState<Partial<Pick<Topics, K>>>({});
  const url = withQuery("v1/stream", { topics: topics.join(), ...query });
  const isVisible = visible.use();
  useEffect(() => {
    if (!isVisible || !topics.length) return;
    let source: EventSource | undefined;
    let timer = 0;
    let failures = 0;
    const closed = new AbortController();
    const clearRejection = () => rejection.get()?.url === url && rejection.set(undefined);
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
        clearRejection();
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
        const rejected = source?.readyState === EventSource.CLOSED;
        source?.close();
        reconnectIn(Math.min(1000 * ++failures, RETRY_MS_MAX));
        if (rejected) diagnose(url, closed.signal).catch(clearRejection);
        else clearRejection();
      };
    }
    connect();
    return () => {
      closed.abort();
      clearRejection();
      clearTimeout(timer);
      source?.close();
    };
  }, [url, isVisible]);
  return data;
}

/** Feeds the clock and the banners on pages without a stream of their own. */
export function Heartbeat() {
  useStream([useReadsAll() ? "stats" : "pools"], { limit: 1 });
  return null;
}

/** Watches a bucket. A pool's ID gives nothing, because its page has a stream of it already. */
export function useBucket(id?: string) {
  const watched = id && isBucket(id) ? id : undefined;
  const { pool } = useStream(watched ? ["pool"] : [], { pool: watched, limit: 1 });
  return watched && pool?.row?.id === watched ? pool : undefined;
}

/** The bucket that a pool waits for, such as a quota's second rate. It matters more than its own. */
export function useBlocker(row?: Pool | null) {
  const id = row?.waits_for?.gate === "rate" ? row.waits_for.id : undefined;
  return useBucket(id === row?.id ? undefined : id);
}
