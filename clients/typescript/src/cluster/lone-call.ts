// A take or submission that no other call accompanies. It is sent directly, and the worker handles
// what is unusual.
import { parseResponse } from "../base/bigints";
import { pick } from "../base/json";
import type { RawResponse } from "../base/thread-messages";
import { clusterView, type ErrorData, type Operations, type Post } from "../base/thread-messages";
import { now } from "../base/time";
import { messageOf } from "../errors";
import { type ApiResponse, submitOutcome, takeOutcome } from "../http/api-response";
import { batchBody, batchPreferences, needsOwnRoute } from "../http/call";
import type { LeaderConnection } from "../http/direct";
import { begin, ifAlone, relay } from "./thread";

type Resumption = "resumeTake" | "resumeSubmit";
type Outcome<K extends Resumption> = Operations[K][1];

interface CallType<K extends Resumption> {
  resumption: K;
  outcomeOf: (response: ApiResponse) => Outcome<K>;
  failed: (error: ErrorData) => Outcome<K>;
}

export const TAKE: CallType<"resumeTake"> = {
  resumption: "resumeTake",
  outcomeOf: takeOutcome,
  failed: (error) => [error],
};

export const SUBMISSION: CallType<"resumeSubmit"> = {
  resumption: "resumeSubmit",
  outcomeOf: submitOutcome,
  failed: (error) => ({ error }),
};

/**
 * Uses `viaWorker` instead if another call follows in this tick, or `post` cannot be in a batch.
 * @internal
 */
export function sendIfAlone<K extends Resumption>(
  settings: string,
  connection: LeaderConnection,
  type: CallType<K>,
  post: Post,
  viaWorker: () => Promise<Outcome<K>>,
): Promise<Outcome<K>> {
  if (needsOwnRoute(post)) return viaWorker();
  return new Promise((resolve) => {
    const join = () => void viaWorker().then(resolve);
    ifAlone(() => send(settings, connection, type, post, resolve), join);
  });
}

function send<K extends Resumption>(
  settings: string,
  { route, http }: LeaderConnection,
  type: CallType<K>,
  post: Post,
  resolve: (outcome: Outcome<K>) => void,
): void {
  const sent = { url: route.url, epoch: route.epoch, sentAt: now() };
  let operation: number | undefined;
  let hasEnded = false;
  const handOver = () =>
    (operation ??= begin<Resumption>(
      settings,
      type.resumption,
      [post, sent],
      undefined,
      (reply) => {
        // Another attempt has decided.
        if (!hasEnded) http.close();
        resolve(reply[0] === "error" ? type.failed(reply[2]) : (reply[2] as Outcome<K>));
      },
    ));
  const onEnd = (response: RawResponse | Error) => {
    hasEnded = true;
    if (response instanceof Error) return relay(handOver(), messageOf(response));
    const isSameCluster = clusterView((name) => response.headers.get(name)) === route.view;
    if (!isSameCluster) http.close();
    const usual = isSameCluster && operation === undefined && usualResponse(response);
    if (usual) resolve(type.outcomeOf(usual));
    else relay(handOver(), response);
  };
  const headers = `${route.headers}prefer: ${batchPreferences(post.hasChosenId === true)}\r\n`;
  const request = { method: "POST", path: "/v1/batch", headers, body: batchBody([post]) };
  http.send(request, { onLate: handOver, onEnd });
}

/** Returns the response to the batch's only item, if it is a success or the refusal of a limit. */
function usualResponse({ status, text }: RawResponse): ApiResponse | undefined {
  if (status !== 200) return undefined;
  const response = pick(parseResponse(text), "responses", "0") as ApiResponse | undefined;
  return [200, 201, 429].includes(response?.status ?? 0) ? response : undefined;
}
