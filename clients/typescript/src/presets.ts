// How vendors count requests and refuse them.
import { pick } from "./json";
import type { Cost } from "./protocol";

export interface VendorRequest {
  url: string;
  method: string;
  headers: Headers;
  /** The parsed body, or undefined unless it is JSON. */
  json(): unknown;
}

export interface VendorResponse {
  status: number;
  headers: Headers;
  /** The parsed body, or undefined unless it is JSON of up to 1 MiB. The caller still gets it. */
  json(): Promise<unknown>;
}

/** The delay in milliseconds, `"permanent"` if waiting does not help, or undefined if accepted. */
export type Refusal = number | "permanent" | undefined;

/** Describes a vendor to `Quota.fetch`. Units that the quota does not count are ignored. */
export interface Preset {
  /** The cost to charge before the request is sent. */
  estimate?: (request: VendorRequest) => Cost;
  /** Recognizes a refusal. Default: that of `presets.default`. */
  refusal?: (response: VendorResponse) => Refusal | Promise<Refusal>;
  /**
   * Returns a reader for one response. It gets the JSON body, or the JSON of each server-sent
   * event, and returns the actual cost so far if it knows one.
   */
  usage?: (estimate: Cost) => (message: unknown) => Cost | undefined;
}

export type PresetName = "default" | "openai" | "anthropic" | "github";

const DELAY_MS_DEFAULT = 1000;
const GITHUB_DELAY_MS = 60_000;
const BYTES_PER_TOKEN = 4;

/** Parses a decimal number that is not negative, and multiplies it. */
function scaled(text: string | null | undefined, factor: number): number | undefined {
  return text && /^\d{1,15}(\.\d+)?$/.test(text) ? Number(text) * factor : undefined;
}

function retryAfterMs(headers: Headers): number | undefined {
  const text = headers.get("retry-after") ?? "";
  // `Date.parse` alone would accept text such as "-1".
  const date = /^[A-Z][a-z]+,.* GMT$/.test(text) ? Date.parse(text) : NaN;
  const untilDate = Number.isNaN(date) ? undefined : Math.max(0, date - Date.now());
  return scaled(headers.get("retry-after-ms"), 1) ?? scaled(text, 1000) ?? untilDate;
}

/** The longest wait among the exhausted policies of the IETF `RateLimit` field. */
function rateLimitMs(headers: Headers): number | undefined {
  const policies = (headers.get("ratelimit") ?? "").replace(/"(\\.|[^"\\])*"/g, "").split(",");
  const delays = policies
    .filter((policy) => /;\s*r=0\s*(;|$)/.test(policy))
    .flatMap((policy) => scaled(/;\s*t=(\d+)/.exec(policy)?.[1], 1000) ?? []);
  return delays.length > 0 ? Math.max(...delays) : undefined;
}

function standardRefusal({ status, headers }: VendorResponse): Refusal {
  if (status === 429) return retryAfterMs(headers) ?? rateLimitMs(headers) ?? DELAY_MS_DEFAULT;
  return status === 503 ? retryAfterMs(headers) : undefined;
}

/** Whether a 429 is about money, which no retry cures. */
async function isOutOfCredit(response: VendorResponse): Promise<boolean> {
  if (response.status !== 429) return false;
  const error = JSON.stringify(pick(await response.json(), "error") ?? null);
  return /insufficient_quota|_spend_limit_exceeded|enforced_spend_limit_reached/.test(error);
}

/** Reads a field that must be a count. */
function count(value: unknown, ...path: string[]): number | undefined {
  const found = pick(value, ...path);
  return typeof found === "number" && found >= 0 ? Math.min(found, 1e9) : undefined;
}

/** The size of all strings in a request, except inline files. */
function textBytes(value: unknown): number {
  if (typeof value === "string") return value.startsWith("data:") ? 0 : Buffer.byteLength(value);
  if (typeof value !== "object" || value === null) return 0;
  const isFile = pick(value, "type") === "base64";
  const texts = Object.entries(value).filter(([key]) => !(isFile && key === "data"));
  return texts.reduce((sum, [, each]) => sum + textBytes(each), 0);
}

const inputTokens = (body: unknown) => Math.ceil(textBytes(body) / BYTES_PER_TOKEN);

const openai = {
  estimate(request) {
    const body = request.json();
    const output =
      count(body, "max_completion_tokens") ??
      count(body, "max_output_tokens") ??
      count(body, "max_tokens") ??
      0;
    return { tokens: Math.max(inputTokens(body), output * (count(body, "n") || 1)) };
  },
  refusal: async (response) =>
    (await isOutOfCredit(response)) ? "permanent" : standardRefusal(response),
  // OpenAI counts its estimate even if the request used less.
  usage: (estimate) => (message) => {
    const total = count(pick(message, "response") ?? message, "usage", "total_tokens");
    return total === undefined ? undefined : { tokens: Math.max(total, estimate.tokens ?? 0) };
  },
} satisfies Preset;

const anthropicCost = (input: number, output: number) => ({
  tokens: input + output,
  input_tokens: input,
  output_tokens: output,
});

const anthropic = {
  estimate(request) {
    const body = request.json();
    return anthropicCost(inputTokens(body), count(body, "max_tokens") ?? 0);
  },
  async refusal(response) {
    if (response.status === 529) return retryAfterMs(response.headers) ?? DELAY_MS_DEFAULT;
    return (await isOutOfCredit(response)) ? "permanent" : standardRefusal(response);
  },
  usage(estimate) {
    let { input_tokens: input = 0, output_tokens: output = 0 } = estimate;
    let cached = 0;
    return (message) => {
      const isStart = pick(message, "type") === "message_start";
      const usage = pick(isStart ? pick(message, "message") : message, "usage");
      if (!usage) return undefined;
      input = count(usage, "input_tokens") ?? input;
      cached = count(usage, "cache_creation_input_tokens") ?? cached;
      // If the stream breaks after its start, the output estimate is the better guess.
      if (!isStart) output = count(usage, "output_tokens") ?? output;
      return anthropicCost(input + cached, output);
    };
  },
} satisfies Preset;

const github = {
  async refusal(response) {
    const { status, headers } = response;
    if (status !== 403 && status !== 429) return undefined;
    const isExhausted = headers.get("x-ratelimit-remaining") === "0";
    const reset = isExhausted ? scaled(headers.get("x-ratelimit-reset"), 1000) : undefined;
    const delay = retryAfterMs(headers) ?? (reset && Math.max(0, reset - Date.now()));
    if (delay !== undefined) return delay;
    if (status === 429 || isExhausted) return GITHUB_DELAY_MS;
    // Any other 403 is a missing permission.
    const message = pick(await response.json(), "message");
    return /rate limit/i.test(String(message)) ? GITHUB_DELAY_MS : undefined;
  },
} satisfies Preset;

/** The built-in presets, to extend in your own. */
export const presets: Readonly<Record<PresetName, Preset>> = {
  default: { refusal: standardRefusal },
  openai,
  anthropic,
  github,
};

/** @internal */
export function findPreset(preset: PresetName | Preset): Preset {
  if (typeof preset === "string") {
    if (Object.hasOwn(presets, preset)) return presets[preset];
    throw new TypeError(`unknown preset "${preset}": expected ${Object.keys(presets).join(", ")}`);
  }
  const { estimate, refusal, usage } = preset;
  if (!estimate && !refusal && !usage && Object.keys(preset).length > 0) {
    throw new TypeError("invalid preset: expected estimate, refusal or usage; options come second");
  }
  return { estimate, usage, refusal: refusal ?? standardRefusal };
}
