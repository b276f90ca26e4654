// A `fetch` that holds a permit for each request. Only the cost, the outcome and the vendor's
// limits reach the cluster.
import { setTimeout as sleep } from "node:timers/promises";
import { follow } from "../base/abort";
import { parseJson, pick } from "../base/json";
import { checkBoolean } from "../base/options";
import type { Cost } from "../base/thread-messages";
import { checkMs, now } from "../base/time";
import type { Tenant } from "../context/defaults";
import { ApiError, FermataError, LeaseLost, QuotaTimeout, shown, Unavailable } from "../errors";
import { describe } from "../quotas/outcome";
import type { Permit } from "../quotas/permit";
import { RULES } from "../quotas/vendor-rules";
import { awaitTrial, Trial } from "./aliases";
import { abortable, isJson, isStream, ResponseBody } from "./bodies";
import { Attempt } from "./exchange";
import type { Limiter } from "./limiter";
import type { VendorRequest } from "./messages";
import { MeteredCost } from "./metered-cost";
import { type Ending, type Meter, refund } from "./meters";
import type { Prices } from "./prices";
import { isLong } from "./refusals";
import { RetryState } from "./retry-state";
import { sdkAttempt, SdkRetries } from "./sdk-retries";
import { usageReader } from "./usage-reader";

export interface FetchOptions {
  /** The cost of each request, in the units that the preset does not estimate. */
  cost?: Cost | undefined;
  /** Counts `microusd`, with dollars per million tokens by model, `"auto"` or a function. */
  prices?: Prices | undefined;
  /** Whether a call needs room in every budget for its worst case. Default: true. */
  reserveMax?: boolean | undefined;
  tenant?: Tenant | undefined;
  priority?: number | undefined;
  /** How long a request may wait for permits, including its retries. Default: 10 minutes. */
  timeoutMs?: number | undefined;
  leaseMs?: number | undefined;
  /** Whether a request may use the slot of an enclosing `run()`. Default: true. */
  borrow?: boolean | undefined;
  /** How often a refused request is sent again, up to 10. By default, a 429 is until the timeout. */
  maxRetries?: number | undefined;
  /** Aborts a response body that is still open this long after its headers. Default: 10 minutes. */
  maxHoldMs?: number | undefined;
  /** Each tenant has its own vendor account: a refusal pauses only it, and no limits are reported. */
  tenantAccounts?: boolean | undefined;
  /** Sends the requests. Default: the global `fetch`. */
  fetch?: typeof fetch | undefined;
}

type Input = Parameters<typeof fetch>[0];
type Acquire = (
  quota: string,
  cost: MeteredCost,
  timeoutMs: number,
  signal?: AbortSignal,
) => Promise<Permit>;

/** The cluster requeues a throttled job at most this often. */
const RETRIES_MAX = 10;
/** The errors after which the vendor has not seen the request. */
const UNSENT = [
  /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|E(HOST|NET)UNREACH|UND_ERR_CONNECT_TIMEOUT)$/,
  /CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$/,
  /^(ERR_INVALID_URL|UND_ERR_INVALID_ARG)$/,
];

/** @internal */
export function limitedFetch(limiter: Limiter, options: FetchOptions, acquire: Acquire) {
  const { maxRetries, maxHoldMs, send, timeoutMs, tenantOnly } = settingsOf(options);
  const sdkRetries = new SdkRetries();
  const exchange = async (trial: Trial, input: Input, init?: RequestInit): Promise<Response> => {
    const { request, signal, isReplayable, sent } = await prepare(input, init);
    // The vendors' SDKs fetch such a URL to detect features.
    if (request.url.startsWith("data:")) return send(input, init);
    const deadline = now() + timeoutMs;
    let plan;
    try {
      plan = limiter.plan(request, init?.body instanceof FormData ? init.body : undefined);
    } catch (error) {
      return ownRefusal(error, request, signal);
    }
    const fromSdk = sdkAttempt(request, sent.body);
    if (fromSdk?.retryCount) await sdkRetries.releasePrevious(fromSdk);
    const expectSdkRetry = (permit: Permit, headers = new Headers()) => {
      const waitMs = fromSdk && sdkRetries.retryWaitMs(fromSdk, headers);
      // The wrapper's next call must not time out waiting for this slot.
      if (!waitMs || waitMs >= timeoutMs) return;
      permit.delayFailure = (release) => sdkRetries.hold(fromSdk, waitMs, release);
    };
    let meter = plan.newMeter();
    let cost!: MeteredCost;
    // Also waits for a trial call that may reveal the model's price.
    const acquirePriced = (waitMs: number): Promise<Permit> => {
      const { untried } = meter.estimate;
      cost = new MeteredCost(plan.quota, trial.claim(meter.estimate));
      const granted = acquire(plan.quota, cost, waitMs, signal);
      if (!untried) return granted;
      return granted.catch(async (error) => {
        if (!(error instanceof ApiError && error.code === "no_price")) throw error;
        await awaitTrial(untried, deadline, signal);
        meter = plan.newMeter();
        return acquireAgain();
      });
    };
    const acquireAgain = () => acquirePriced(Math.max(0, deadline - now()));
    let next = acquirePriced(timeoutMs);
    const retryState = new RetryState(request, deadline, { maxRetries, tenantOnly });
    for (; ; meter = plan.newMeter()) {
      const permit = await next.catch((error) => ownRefusal(error, request, signal));
      if (permit instanceof Response) return permit;
      const hold = new Hold(permit, signal);
      const sentAt = now();
      try {
        const sendWith = (changes?: RequestInit) =>
          send(input, { ...sent, ...changes, signal: hold.signal });
        const response = await (plan.usageOption?.send(sendWith) ?? sendWith());
        hold.limit(maxHoldMs);
        const { status, headers } = response;
        const body = new ResponseBody(response);
        const json = () => body.json();
        const attempt = new Attempt({ limiter, model: plan.model, retryState, tenantOnly }, permit);
        const refusal = await attempt.read({ status, headers, url: request.url, json });
        if (!refusal) {
          if (status >= 500) expectSdkRetry(permit, headers);
          hold.settleAtEnd(meter, cost, response, () => {
            attempt.refuse(meter.refusal);
            trial.end();
          });
          const filter = plan.usageOption?.filter(headers);
          const stream = body.stream(usageReader(headers, meter), hold.end, filter);
          const relayed = await relay(response, stream, hold);
          if (filter) relayed.headers.delete("content-length");
          return relayed;
        }
        const { kind, waitMs, pauses, resends, isAboutAccount } = refusal;
        const isLasting = kind === "permanent" || isLong(refusal);
        // A limiter may count a refused call, but its repeats must not use up the rate of others.
        const isCounted = isAboutAccount && !isLasting;
        cost.actual = isCounted ? meter.result(429, false, "complete") : refund(meter, true);
        // Without the cluster there is no backoff to wait for.
        if (!resends || !isReplayable || !permit.fencingToken) {
          if (isLasting || status >= 500) permit.noteFailedStatus(status);
          // After a 503 the SDK decides, which knows whether the request is safe.
          const isFinal = kind !== "unavailable";
          if (!isFinal) expectSdkRetry(permit, headers);
          // The backoff must not wait for the caller to read the body.
          await permit.end("failed");
          const keepsStatus = isLasting || !isFinal || kind === "overload";
          const added = isFinal ? noRetry(request, RULES.gemini_sdk.refusal_delay_ms) : {};
          const final = { status: keepsStatus ? status : 429, added };
          return await relay(response, body.stream(undefined, hold.end), hold, final);
        }
        body.discard();
        next = pauses ? hold.requeue() : hold.pause(waitMs).then(acquireAgain);
      } catch (error) {
        const isUnsent = UNSENT.some((code) => code.test(String(pick(error, "cause", "code"))));
        const spent = isUnsent ? refund(meter, false) : meter.unanswered?.(now() - sentAt);
        if (spent) cost.actual = { ...spent, isUnknown: !isUnsent };
        expectSdkRetry(permit);
        await hold.fail(error);
        throw error;
      }
    }
  };
  return (input: Input, init?: RequestInit) => withTrial((trial) => exchange(trial, input, init));
}

async function withTrial(exchange: (trial: Trial) => Promise<Response>): Promise<Response> {
  const trial = new Trial();
  let response;
  try {
    return (response = await exchange(trial));
  } finally {
    // A successful response ends the trial with its body.
    if (!response?.ok) trial.end();
  }
}

function settingsOf(options: FetchOptions) {
  const { maxRetries, maxHoldMs = 600_000, fetch: send = globalThis.fetch } = options;
  const { timeoutMs = 600_000 } = options;
  const tenantOnly = checkBoolean("tenantAccounts", options.tenantAccounts);
  if (timeoutMs !== Infinity) checkMs("timeoutMs", timeoutMs);
  checkMs("maxHoldMs", maxHoldMs, 1);
  if (maxRetries !== undefined) checkRetries(maxRetries);
  return { maxRetries, maxHoldMs, send, timeoutMs, tenantOnly };
}

function checkRetries(count: number): void {
  if (Number.isInteger(count) && count >= 0 && count <= RETRIES_MAX) return;
  throw new RangeError(`invalid maxRetries: got ${shown(count)}, expected 0 to ${RETRIES_MAX}`);
}

/** One attempt's use of a permit. The attempt is aborted if the permit is lost or held too long. */
class Hold {
  readonly callerSignal: AbortSignal | undefined;
  readonly #permit: Permit;
  readonly #controller = new AbortController();
  readonly #unfollow: (() => void)[];
  #timer: NodeJS.Timeout | undefined;
  #settle: ((ending: Ending) => void) | undefined;

  constructor(permit: Permit, signal: AbortSignal | undefined) {
    this.callerSignal = signal;
    this.#permit = permit;
    this.#unfollow = [follow(signal, this.#controller), follow(permit.signal, this.#controller)];
  }

  /** Bounds the time for which the response's body may stay open. */
  limit(maxHoldMs: number): void {
    this.#timer = setTimeout(() => {
      void this.fail(new FermataError(`the response body outlasted maxHoldMs (${maxHoldMs} ms)`));
    }, maxHoldMs).unref();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  settleAtEnd(
    meter: Meter,
    cost: MeteredCost,
    { status, headers }: Response,
    onSettled: () => void,
  ): void {
    this.#settle = (ending) => {
      cost.actual = meter.result(status, isStream(headers), ending);
      onSettled();
    };
    this.#permit.beforeExit = () => this.#settle?.("broken");
  }

  readonly end = (isComplete: boolean, error?: unknown): Promise<void> => {
    const isBroken = error !== undefined && describe(error, this.callerSignal) !== undefined;
    this.#settle?.(isComplete ? "complete" : isBroken ? "broken" : "stopped");
    this.#stop();
    if (error !== undefined) return this.#permit.fail(error);
    return this.#permit.end(isComplete ? "succeeded" : "failed");
  };

  fail(reason: unknown): Promise<void> {
    this.#controller.abort(reason);
    return this.end(false, reason);
  }

  requeue(): Promise<Permit> {
    this.#stop();
    return this.#permit.requeue();
  }

  /** Releases the permit and waits, without delaying anyone else. */
  async pause(ms: number): Promise<void> {
    await this.end(false);
    await sleep(ms, undefined, { signal: this.callerSignal });
  }

  #stop(): void {
    this.#settle = undefined;
    clearTimeout(this.#timer);
    this.#unfollow.forEach((unfollow) => unfollow());
  }
}

/** Describes a request without consuming its body, and finds out whether it can be sent twice. */
async function prepare(input: Input, init: RequestInit = {}) {
  const source = typeof input === "object" && "url" in input ? input : undefined;
  const headers = new Headers(init.headers ?? source?.headers);
  // A `Request` hides whether its body is a stream, so only JSON is read in advance.
  const hasOwnBody = init.body == null && source?.body != null;
  const sent = hasOwnBody && isJson(headers) ? { ...init, body: await source.text() } : init;
  const body = sent.body ?? source?.body;
  const request: VendorRequest = {
    url: source?.url ?? (input as string | URL).toString(),
    method: init.method ?? source?.method ?? "GET",
    headers,
    json() {
      const isBytes = body instanceof Uint8Array || body instanceof ArrayBuffer;
      const text = isBytes && isJson(headers) ? new TextDecoder().decode(body) : body;
      return typeof text === "string" ? parseJson(text) : undefined;
    },
  };
  const isReplayable = !(Symbol.asyncIterator in Object(body));
  return { request, sent, isReplayable, signal: init.signal ?? source?.signal };
}

/** Copies the vendor's response with another body. */
async function relay(
  response: Response,
  body: ReadableStream<Uint8Array>,
  hold: Hold,
  { status, added } = { status: response.status, added: {} as Record<string, string> },
): Promise<Response> {
  if (!response.body) await hold.end(true);
  const headers = new Headers(response.headers);
  for (const [name, value] of Object.entries(added)) headers.set(name, value);
  const statusText = status === response.status ? response.statusText : "Too Many Requests";
  const copied = response.body && abortable(body, hold.callerSignal);
  return withOrigin(new Response(copied, { status, statusText, headers }), response);
}

/** The constructor of `Response` cannot set these properties, and its `clone` would lose them. */
function withOrigin(copy: Response, { url, redirected, type }: Response): Response {
  return Object.defineProperties(copy, {
    clone: { value: () => withOrigin(Response.prototype.clone.call(copy), copy) },
    url: { value: url },
    redirected: { value: redirected },
    type: { value: type },
  });
}

/** The headers of a final response. Without them, the official SDKs retry 429s and 503s. */
function noRetry({ headers }: VendorRequest, delayMs: number): Record<string, string> {
  // Gemini's SDK retries interactions regardless, and would sleep for the whole `retry-after`.
  const delay = headers.has(RULES.gemini_sdk.header) && { "retry-after-ms": String(delayMs) };
  return { "x-should-retry": "false", ...delay };
}

/** Turns a failure to get a permit into a response, because SDKs would retry an exception. */
function ownRefusal(
  error: unknown,
  request: VendorRequest,
  signal: AbortSignal | undefined,
): Response {
  signal?.throwIfAborted();
  if (!(error instanceof FermataError) || error instanceof LeaseLost) throw error;
  const headers = new Headers(noRetry(request, RULES.gemini_sdk.denial_delay_ms));
  headers.set("fermata-error", error.name);
  if (error instanceof QuotaTimeout && error.retryAfterMs !== undefined) {
    headers.set("retry-after", String(Math.ceil(error.retryAfterMs / 1000)));
  }
  const [status, cause] = classify(error);
  const code = `fermata_${cause}`;
  const message = `fermata, not the vendor, refused this request: ${error.message}`;
  const body = { type: "error", error: { type: code, code, message } };
  return Response.json(body, { status, headers });
}

function classify(error: FermataError): [status: number, cause: string] {
  if (error instanceof QuotaTimeout) return [429, "quota_timeout"];
  if (error instanceof Unavailable) return [503, "unavailable"];
  if (error instanceof ApiError && error.status >= 400) return [error.status, error.code];
  return [502, "error"];
}
