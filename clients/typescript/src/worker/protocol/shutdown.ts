// A worker's last requests: it leaves the cluster, or reports the jobs of a process that it must kill.
import { until } from "../../base/deadlines";
import { Signal } from "../../base/signal";
import type { ApiRequest } from "../../base/thread-messages";
import { now } from "../../base/time";
import { bodyOf } from "../../http/api-response";
import type { Sender } from "../../http/sender";
import { type Identity, inParts, pollRequest, variableBytes } from "./bodies";
import type { Reference } from "./events";
import { COMPLETIONS_MAX, keyOf } from "./ledger";
import type { Live } from "./live";
import type { Poll } from "./orders";
import { workerPath } from "./registration";

const RESPONSE_WAIT_MS = 3000;

/** Tells the cluster that it need not wait for the lease to end. */
export function leaveRequest(identity: Identity, holds: Reference[] | undefined): ApiRequest {
  const body = JSON.stringify({ incarnation: identity.incarnation, holds });
  return { method: "POST", path: `${workerPath(identity.workerId)}/leave`, body };
}

/** Splits the last poll into requests that a proxy accepts. Nobody reads their responses. */
export function lastReports(identity: Identity, live: Live, poll: Poll): ApiRequest[] {
  const requests = [];
  let { number } = poll.body;
  for (const completed of inParts(poll.body.completed!, COMPLETIONS_MAX, variableBytes)) {
    const keys = new Set(completed.map(keyOf));
    const followed = poll.body.output?.filter((it) => keys.has(keyOf(it)));
    const resultBytes = completed.reduce((sum, it) => sum + variableBytes(it), 0);
    // A rejection of the output must not lose the completions, and repeating them is harmless.
    for (const output of followed?.length ? [followed, undefined] : [undefined]) {
      const body = { ...poll.body, number: number++, completed, output };
      requests.push(pollRequest(identity, live.complete({ ...poll, body, resultBytes })));
    }
  }
  return requests;
}

/** Only the last response counts, because a rejected report is followed by its repeat. */
export function sendBriefly(sender: Sender, requests: ApiRequest[]): Promise<void> {
  return until(now() + RESPONSE_WAIT_MS, new Signal(), async (signal) => {
    let response;
    for (const request of requests) response = await sender.insist(request, { signal });
    if (response) bodyOf(response);
  });
}
