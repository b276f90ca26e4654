// Keeps the integers of params that a number cannot hold. JSON has no hook for that in Node.js 20, so
// they pass through it as marked strings.
import { randomUUID } from "node:crypto";
import { parseJson } from "./json";

/** From 2^53, which is about 9 * 10^15. Times in microseconds are below that. */
const LARGE = /\d{17}|9\d{15}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/**
 * Parses a response of the cluster. Large integers in `params` become bigints.
 * @internal
 */
export function parseResponse(text: string): unknown {
  const body = parseJson(text);
  if (body === undefined || !text.includes('"params":') || !LARGE.test(text)) return body;
  const mark = randomUUID();
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${mark}${token}"` : token,
  );
  const revive = (value: unknown, isInParams: boolean): unknown => {
    if (typeof value === "string" && value.startsWith(mark)) {
      return (isInParams ? BigInt : Number)(value.slice(mark.length));
    }
    if (typeof value === "object" && value) {
      const fields = value as Record<string, unknown>;
      for (const key of Object.keys(fields)) {
        fields[key] = revive(fields[key], isInParams || key === "params");
      }
    }
    return value;
  };
  return revive(JSON.parse(marked), false);
}

/**
 * Like `JSON.stringify`, and writes a bigint as a number.
 * @internal
 */
export function stringifyExactly(value: object): string {
  try {
    return JSON.stringify(value);
  } catch {
    // A replacer is slow, so only a value that has failed gets one. Any other error recurs.
    const mark = randomUUID();
    const marked = JSON.stringify(value, (_, item: unknown) =>
      typeof item === "bigint" ? `${mark}${item}` : item,
    );
    return marked.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1");
  }
}
