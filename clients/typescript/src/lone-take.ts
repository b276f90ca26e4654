// A take that no other call accompanies. It is sent directly, and the worker handles what is unusual.
import type { Connection } from "./direct";
import { parseJson, pick } from "./json";
import { type Demand, type Outcomes, type RawResponse, takeBody } from "./protocol";
import { begin, relay } from "./thread";
import { now } from "./time";
import { type Answer, takeOutcome } from "./worker/answer";
import { batchBody, keyed, needsOwnRoute, type Post } from "./worker/post";

type Outcome = Outcomes["tryTake"];

/** Returns undefined if the take cannot be an item of a batch. */
export function postOf(path: string, demand: Demand): Post | undefined {
  const post = keyed(path, takeBody(demand));
  return needsOwnRoute(post) ? undefined : post;
}

export function sendDirectly(
  settings: string,
  connection: Connection,
  post: Post,
  resolve: (outcome: Outcome) => void,
): void {
  const { url, epoch } = connection.route;
  const sentAt = now();
  let operation: number | undefined;
  let hasEnded = false;
  const handOver = () =>
    (operation ??= begin(
      settings,
      "resumeTake",
      [post, { url, epoch, sentAt }],
      undefined,
      (reply) => {
        // Another attempt has decided.
        if (!hasEnded) connection.close();
        resolve(reply[0] === "error" ? [reply[2]] : (reply[2] as Outcome));
      },
    ));
  connection.send(batchBody([post]), {
    onLate: handOver,
    onEnd(response) {
      hasEnded = true;
      const outcome = operation === undefined && usualOutcome(connection, response);
      if (outcome) resolve(outcome);
      else relay(handOver(), response);
    },
  });
}

function usualOutcome(connection: Connection, response: RawResponse | string) {
  if (typeof response === "string" || response.status !== 200) return undefined;
  const answer = pick(parseJson(response.text), "responses", "0") as Answer | undefined;
  const isDecided = answer?.status === 200 || answer?.status === 429;
  return isDecided && connection.isExpected(response) ? takeOutcome(answer) : undefined;
}
