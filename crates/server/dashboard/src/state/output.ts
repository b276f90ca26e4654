import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiError, request, resource, toApiError, withQuery } from "../api/http";
import type { JobOutput } from "../api/types";
import { append, type Transcript } from "../transcript";
import { visible } from "./stream";

const RETRY_MS = 1000;

interface Followed {
  transcript: Transcript;
  hasEnded?: boolean;
  isWorkerOffline?: boolean;
  /** Of the last request, which is being repeated. */
  error?: ApiError;
}

/**
 * Follows a job's output to its end, if `isUnfinished` at first. Each request names its position,
 * so repeating one after a failover neither repeats nor loses text.
 */
export function useOutput(job: string, isUnfinished: boolean) {
  const [state, setState] = useState<Followed>({
    transcript: { parts: [] },
    hasEnded: !isUnfinished,
  });
  const position = useRef<Record<string, string>>({});
  // A long poll takes one of the browser's six connections to the host.
  const isReading = visible.use() && !state.hasEnded;
  useEffect(() => {
    if (!isReading) return;
    const stopped = new AbortController();
    const { signal } = stopped;
    let timer = 0;
    async function read() {
      const path = withQuery(`${resource("jobs", job)}/output`, position.current);
      try {
        const { data } = await request<JobOutput>("GET", path, undefined, undefined, signal);
        if (signal.aborted) return;
        position.current = { attempt: `${data.attempt}`, offset: `${data.offset}` };
        setState((old) => ({
          transcript: append(old.transcript, data),
          hasEnded: data.ended,
          isWorkerOffline: data.worker_offline,
        }));
        if (!data.ended) void read();
      } catch (cause) {
        if (signal.aborted) return;
        const error = toApiError(cause);
        const isGone = error.status === 404;
        setState((old) => ({ ...old, error, hasEnded: isGone }));
        if (!isGone) timer = setTimeout(() => void read(), RETRY_MS);
      }
    }
    void read();
    return () => {
      stopped.abort();
      clearTimeout(timer);
    };
  }, [isReading]);
  return state;
}
