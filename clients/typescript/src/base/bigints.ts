// Reads the integers of params and values that a number cannot hold.
import { parseJson } from "./json";

/** From 2^53, which is about 9 * 10^15. Times in microseconds are below that. */
const LARGE = /\b(?:\d{17}|9\d{15})/;

/**
 * Parses a response of the cluster. Large integers in params and values become bigints.
 * @internal
 */
export function parseResponse(text: string): unknown {
  const body = parseJson(text);
  const hasUserData = text.includes('"params":') || text.includes('"value":');
  if (body === undefined || !hasUserData || !LARGE.test(text)) return body;
  const exact: unknown = JSON.parse(text, (_, value: unknown, context?: { source?: string }) => {
    const source = context?.source ?? "";
    return /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value;
  });
  return withExactData(body, exact);
}

function withExactData(body: unknown, exact: unknown): unknown {
  if (typeof body === "object" && body) {
    const [fields, exactFields] = [body, exact] as Record<string, unknown>[];
    for (const key of Object.keys(body)) {
      // An override has a `value` too, but only a job or step has a `result`.
      const isUserData = key === "params" || (key === "value" && "result" in body);
      if (isUserData) fields![key] = exactFields![key];
      else withExactData(fields![key], exactFields![key]);
    }
  }
  return body;
}
