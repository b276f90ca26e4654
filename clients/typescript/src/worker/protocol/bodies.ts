// Builds requests from values and children, which are JSON text already.
import type { Result } from "../../base/handler-messages";
import { withJson } from "../../base/json";
import type { ApiRequest } from "../../base/thread-messages";
import type { PollBody } from "./orders";
import { workerPath } from "./registration";

/** The cluster accepts 8 MiB in a request, but a proxy often only 1 MiB. */
const PART_BYTES_MAX = 768 * 1024;

/** The size of the parts of a result that can be large, as JSON. */
export const variableBytes = ({ value, description }: Result) =>
  (value ? Buffer.byteLength(value) : 0) +
  (description ? Buffer.byteLength(JSON.stringify(description)) : 0);

/** Splits items into parts for one request each. */
export function* inParts<T>(
  items: Iterable<T>,
  countMax: number,
  bytesOf: (item: T) => number,
): Generator<T[], undefined> {
  let part: T[] = [];
  let bytes = 0;
  for (const item of items) {
    part.push(item);
    bytes += bytesOf(item);
    if (part.length < countMax && bytes < PART_BYTES_MAX) continue;
    yield part;
    [part, bytes] = [[], 0];
  }
  if (part.length > 0) yield part;
}

/** One run of a registered worker. */
export interface Identity {
  workerId: string;
  incarnation: number;
}

export function pollRequest({ workerId, incarnation }: Identity, poll: PollBody): ApiRequest {
  const body = encodePoll({ incarnation, ...poll });
  return { method: "POST", path: `${workerPath(workerId)}/poll`, body };
}

function encodePoll(poll: PollBody & { incarnation: number }): string {
  if (!poll.completed?.some((it) => it.value)) return JSON.stringify(poll);
  const items = poll.completed.map(({ value, ...rest }) => withJson(rest, "value", value));
  return withJson({ ...poll, completed: undefined }, "completed", `[${items.join()}]`);
}
