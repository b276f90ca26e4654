// A request that can be an item of `POST /v1/batch`.
import { randomUUID } from "node:crypto";
import type { Post } from "../base/thread-messages";

export const ITEM_LENGTH_MAX = 64 * 1024;
/** Four hexadecimal digits. */
const IDS_PER_PREFIX = 0x10000;

let keyPrefix: string | undefined;
let keys = 0;

export const keyed = (path: string, body: string | undefined): Post => ({
  path,
  body,
  idempotencyKey: (keyPrefix ??= `${randomUUID()}-`) + (keys++).toString(36),
});

export const submission = (body: string, hasChosenId: boolean): Post => ({
  path: "/v1/jobs",
  body,
  hasChosenId,
});

let idPrefix = "";
let ids = 0;

/** A UUID that ends in a counter. It is cheaper to make than a random one, and to index. */
export function newJobId(): string {
  const count = ids++ % IDS_PER_PREFIX;
  if (count === 0) idPrefix = randomUUID().slice(0, -4);
  return idPrefix + (IDS_PER_PREFIX + count).toString(16).slice(1);
}

export const needsOwnRoute = ({ path, body = "" }: Post) =>
  path.length + body.length > ITEM_LENGTH_MAX || hasLoneSurrogate(body);

/** The cluster holds the IDs and keys of a request for 20 hours, unless it has this preference. */
export const GENERATED_IDS = "generated-ids";

export const batchPreferences = (hasChosenId: boolean) =>
  hasChosenId ? "return=minimal" : `return=minimal, ${GENERATED_IDS}`;

export const batchBody = (posts: Post[]) => `{"requests":[${posts.map(encode).join()}]}`;

/** `JSON.stringify` writes one as `\ud…`, whose backslash is not itself escaped. */
function hasLoneSurrogate(json: string): boolean {
  return json.includes("\\ud") && json.replaceAll("\\\\", "").includes("\\ud");
}

function encode({ path, body, idempotencyKey, traceparent }: Post): string {
  let key = idempotencyKey ? `,"idempotency_key":"${idempotencyKey}"` : "";
  if (traceparent) key += `,"traceparent":${JSON.stringify(traceparent)}`;
  return body ? `{"path":"${path}","body":${body}${key}}` : `{"path":"${path}"${key}}`;
}
