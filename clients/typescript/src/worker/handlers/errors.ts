// Describes what a failed handler has thrown.
import { inspect, types } from "node:util";
import { pick } from "../../base/json";
import { guarded, messageOf } from "../../errors";
import { CAUSES_MAX } from "./child-processes";

const DESCRIPTION_BYTES_MAX = 4096;
const SUMMARY_LENGTH_MAX = 500;
/** Leaves room for the cause, by which the failure is grouped too. */
const WRAPPER_LENGTH_MAX = 80;

/**
 * The start of the stack. The cluster groups failures by the last line, so that names the cause.
 * @internal
 */
export function describe(error: unknown): string {
  const summary = summaryOf(error).slice(0, SUMMARY_LENGTH_MAX);
  const stack = guarded(() => inspect(error)) ?? textOf(error, "stack") ?? summary;
  // A cut character becomes one of 3 bytes.
  const room = DESCRIPTION_BYTES_MAX - Buffer.byteLength(summary) - 4;
  const start = stack === summary ? "" : `${Buffer.from(stack).subarray(0, room).toString()}\n`;
  // The round trip replaces a lone surrogate, which the cluster would reject.
  return start + Buffer.from(summary).toString();
}

function summaryOf(error: unknown): string {
  let inner = error;
  for (let depth = 0; depth < CAUSES_MAX; depth++) {
    const next = guarded(() =>
      inner instanceof AggregateError ? pick(inner, "errors", "0") : pick(inner, "cause"),
    );
    // A cause can also be data, such as a response.
    if (!isError(next)) break;
    inner = next;
  }
  if (inner === error) return lineOf(error);
  return `${lineOf(error).slice(0, WRAPPER_LENGTH_MAX)}, caused by ${lineOf(inner)}`;
}

function lineOf(error: unknown): string {
  const inspected = isError(error) ? undefined : guarded(() => inspect(error));
  const type = textOf(error, "constructor", "name") || "Error";
  const message = guarded(() => messageOf(error).trimStart());
  return (inspected ?? (message ? `${type}: ${message}` : type)).split(/[\r\n]/, 1)[0]!;
}

const isError = (value: unknown) =>
  textOf(value, "stack") !== undefined || types.isNativeError(value);

function textOf(error: unknown, ...path: string[]): string | undefined {
  const value = guarded(() => pick(error, ...path));
  return typeof value === "string" ? value : undefined;
}
