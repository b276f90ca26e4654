// Turns what a handler has returned into its job's value.
import type { Result } from "../../base/handler-messages";
import { encodeExactly } from "../../base/params";
import { guarded, messageOf } from "../../errors";

const BYTES_MAX = 65_536;
const CAUSE_LENGTH_MAX = 256;

/**
 * Never throws, because no value may fail its job.
 * @internal
 */
export function encodeValue(value: unknown): Pick<Result, "value" | "value_error"> {
  try {
    return value == null ? {} : { value: encodeExactly("value", value, BYTES_MAX) };
  } catch (error) {
    // The cluster would reject a lone surrogate.
    const cause = guarded(() => messageOf(error).slice(0, CAUSE_LENGTH_MAX).toWellFormed());
    return { value_error: cause || "reading it threw an error" };
  }
}
