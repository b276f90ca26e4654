// Reads `FERMATA_ENCLOSING`, in which `fermata exec` and `fermata worker` name what a command runs
// under.
import { parseJson, pick } from "./json";

const ATTEMPT_MAX = 2 ** 32 - 1;

/** @internal */
export interface Level {
  /** Empty if it has none. */
  quota: string;
  tenant?: string | null;
  /** The ID of the permit or job, if it may lend. */
  lender?: string | null;
  /** Set for a worker's job. */
  attempt?: number | null;
}

/**
 * Returns the levels, innermost first. A malformed value has none.
 * @internal
 */
export function parseLevels(text: string | undefined): Level[] {
  const items = text ? parseJson(text) : undefined;
  return Array.isArray(items) && items.every(isLevel) ? items : [];
}

function isLevel(item: unknown): item is Level {
  const attempt = pick(item, "attempt") ?? 0;
  const names = [pick(item, "quota"), pick(item, "tenant") ?? "", pick(item, "lender") ?? ""];
  const isAttempt =
    typeof attempt === "number" &&
    Number.isInteger(attempt) &&
    attempt >= 0 &&
    attempt <= ATTEMPT_MAX;
  return isAttempt && names.every((name) => typeof name === "string");
}
