// Describes why work failed. The cluster groups a quota's failures by their description.
import { pick } from "../base/json";

const DESCRIPTION_LENGTH_MAX = 200;
/** What the platform, the vendors' SDKs and axios throw after an abort. */
const ABORTS = ["AbortError", "APIUserAbortError", "CanceledError"];

/**
 * Names the type of a thrown value, or returns undefined if the caller cancelled the work.
 * The message is never sent, because it may hold secrets.
 * @internal
 */
export function describe(error: unknown, signal: AbortSignal | undefined): string | undefined {
  const name = typeName(error);
  // An abort can have any reason. That of `AbortSignal.timeout` means that the work was too slow.
  const isAbortReason = signal?.aborted && error === signal.reason && name !== "TimeoutError";
  if (isAbortReason || ABORTS.includes(name)) return undefined;
  return [...name].slice(0, DESCRIPTION_LENGTH_MAX).join("");
}

function typeName(error: unknown): string {
  try {
    // Not `instanceof`, which misses errors of other realms. Any other object's name is data.
    const name = pick(error, "stack") === undefined ? undefined : pick(error, "name");
    // Many subclasses inherit the name "Error".
    const type = name && name !== "Error" ? name : pick(error, "constructor", "name");
    return typeof type === "string" && type ? type : "Error";
  } catch {
    // A getter that throws must not prevent the release.
    return "Error";
  }
}
