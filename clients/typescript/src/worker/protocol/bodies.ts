// Builds requests from values and children, which are JSON text already.
import type { Result } from "../../base/handler-messages";
import { withJson } from "../../base/json";

/** The cluster accepts 8 MiB in a request, but a proxy often only 1 MiB. */
export const PART_BYTES_MAX = 768 * 1024;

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

export function pollBody(fields: object, completed: Result[] | undefined): string {
  if (!completed?.some((it) => it.value)) return JSON.stringify({ ...fields, completed });
  const items = completed.map(({ value, ...rest }) =>
    value ? withJson(rest, "value", value) : JSON.stringify(rest),
  );
  return withJson(fields, "completed", `[${items.join()}]`);
}
