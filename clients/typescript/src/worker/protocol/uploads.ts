// Sends the children of an attempt whose handler has succeeded.
import { withJson } from "../../base/json";
import type { Signal } from "../../base/signal";
import { decodeError, jobPath } from "../../base/thread-messages";
import { rejection } from "../../http/api-response";
import type { Sender } from "../../http/sender";
import { inParts } from "./bodies";
import type { Reference } from "./events";

const PART_CHILDREN_MAX = 1000;

/** Goes on through any outage, until its signal is aborted. */
export async function upload(
  sender: Sender,
  { job, attempt }: Reference,
  children: string[],
  options: { signal: Signal; epoch: number | undefined },
): Promise<void> {
  let offset = 0;
  for (const part of inParts(children, PART_CHILDREN_MAX, (json) => Buffer.byteLength(json))) {
    const body = withJson({ attempt, offset }, "children", `[${part.join()}]`);
    const request = { method: "POST", path: `${jobPath(job)}/children`, body } as const;
    const response = await sender.insist(request, { ...options, persistMs: Infinity });
    options.signal.throwIfAborted();
    if (response.status >= 300) throw decodeError(rejection(response.status, response.body));
    offset += part.length;
  }
}
