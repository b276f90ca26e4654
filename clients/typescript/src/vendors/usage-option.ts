// Asks for the usage of a chat stream, and hides the additional event from the caller.
import { parseJson, pick } from "../base/json";
import { RULES } from "../quotas/vendor-rules";
import { type Filter, isStream, ResponseBody } from "./bodies";
import type { VendorRequest } from "./messages";

const rules = RULES.usage_option;
const HAS_USAGE = /"usage"\s*:\s*\{/;
const IS_FINISHED = /"finish_reason"\s*:\s*"/;
const HOSTS_MAX = 100;
/** A longer event is not the one with the usage, and is not held back. */
const EVENT_BYTES_MAX = 64 * 1024;

export function canAddUsageOption(
  { headers }: VendorRequest,
  path: string,
  body: unknown,
): body is object {
  if (!new RegExp(rules.route).test(path) || pick(body, "stream") !== true) return false;
  const options = pick(body, "stream_options") ?? {};
  const isSigned = rules.signature_headers.some((name) => headers.has(name));
  return typeof options === "object" && !("include_usage" in options) && !isSigned;
}

/** `stream_options.include_usage` for one request. */
export class UsageOption {
  /** What to send instead of the caller's body, until the server rejects it. */
  #changes: RequestInit | undefined;

  constructor(
    request: VendorRequest,
    body: object,
    private readonly host: string,
    private readonly isAcceptedBy: Map<string, boolean>,
  ) {
    const stream_options = { ...(pick(body, "stream_options") as object), include_usage: true };
    this.#changes = { body: JSON.stringify({ ...body, stream_options }) };
    if (request.headers.has("content-length")) {
      this.#changes.headers = new Headers(request.headers);
      this.#changes.headers.delete("content-length");
    }
  }

  async send(send: (changes?: RequestInit) => Promise<Response>): Promise<Response> {
    let response = await send(this.#changes);
    if (this.#changes && (await this.#mayBeRejection(response))) {
      this.#changes = undefined;
      new ResponseBody(response).discard();
      response = await send();
    }
    // Only a success without the option proves that it caused the error.
    if (response.status < 300) {
      if (this.isAcceptedBy.size >= HOSTS_MAX) this.isAcceptedBy.clear();
      this.isAcceptedBy.set(this.host, this.#changes !== undefined);
    }
    return response;
  }

  async #mayBeRejection(response: Response): Promise<boolean> {
    if (!rules.rejection_statuses.includes(response.status)) return false;
    if (!this.isAcceptedBy.get(this.host)) return true;
    const copy = new ResponseBody(response.clone());
    const problem = await copy.json().finally(() => copy.discard());
    return new RegExp(rules.rejection).test(JSON.stringify(problem ?? ""));
  }

  /** Drops the event without choices, on which `chunk.choices[0].delta` would fail. */
  filter(headers: Headers): Filter | undefined {
    if (!this.#changes || !isStream(headers)) return undefined;
    // Latin-1 keeps every byte as it is.
    let held = "";
    return (chunk) => {
      const text = chunk ? held + Buffer.from(chunk).toString("latin1") : held;
      const events = text.split(/(?<=\r\n\r\n|\n\n|\r\r)/);
      held = chunk && !/(\r\n\r\n|\n\n|\r\r)$/.test(text.slice(-4)) ? (events.pop() ?? "") : "";
      // A caller may stop reading at the finish reason, so that waits for the usage that follows it.
      const last = events.at(-1) ?? "";
      if (chunk && IS_FINISHED.test(last) && !HAS_USAGE.test(last)) held = events.pop()! + held;
      if (held.length > EVENT_BYTES_MAX) {
        // The last bytes may be a part of the blank line.
        events.push(held.slice(0, -3));
        held = held.slice(-3);
      }
      const visible = events.filter((event) => !isOnlyUsage(event)).join("");
      // A copy, because small buffers share their memory.
      return new Uint8Array(Buffer.from(visible, "latin1"));
    };
  }
}

function isOnlyUsage(event: string): boolean {
  if (!HAS_USAGE.test(event)) return false;
  const data = parseJson(event.match(/(?<=^data:).*/gm)?.join("") ?? "");
  return Boolean(pick(data, "usage")) && !pick(data, "choices", "length") && !pick(data, "error");
}
