// A `fetch` that holds a permit for each request. Only the estimated cost reaches the cluster.
import { follow } from "./abort";
import { isJson, messageObserver, ResponseBody } from "./body";
import { checkCost } from "./cost";
import { ApiError, FermataError, LeaseLost, QuotaTimeout, shown, Unavailable } from "./errors";
import { parseJson } from "./json";
import type { Permit } from "./permit";
import type { Preset, VendorRequest } from "./presets";
import type { Cost } from "./protocol";
import { checkMs, now } from "./time";

export interface FetchOptions {
  /** The cost of each request, in the units that the preset does not estimate. */
  cost?: Cost;
  tenant?: string;
  priority?: number;
  /** How long a request may wait for permits, including its retries. Default: 10 minutes. */
  timeoutMs?: number;
  leaseMs?: number;
  /** How often a refused request waits its turn again, up to 10. Default: 3. */
  maxRetries?: number;
  /** Aborts a response body that is still open this long after its headers. Default: 10 minutes. */
  maxHoldMs?: number;
  /** Sends the requests. Default: the global `fetch`. */
  fetch?: typeof fetch;
}

type Input = Parameters<typeof fetch>[0];
type Acquire = (cost: Cost | undefined, timeoutMs: number, signal?: AbortSignal) => Promise<Permit>;

/** The cluster requeues a throttled job at most this often. */
const RETRIES_MAX = 10;

/** @internal */
export function limitedFetch(preset: Preset, options: FetchOptions, acquire: Acquire) {
  const { maxRetries = 3, maxHoldMs = 600_000, fetch: send = globalThis.fetch } = options;
  const { timeoutMs = 600_000 } = options;
  const cost = options.cost === undefined ? undefined : checkCost(options.cost);
  if (timeoutMs !== Infinity) checkMs("timeoutMs", timeoutMs);
  checkMs("maxHoldMs", maxHoldMs, 1);
  if (!Number.isInteger(maxRetries) || maxRetries < 0 || maxRetries > RETRIES_MAX) {
    throw new RangeError(
      `invalid maxRetries: got ${shown(maxRetries)}, expected 0 to ${RETRIES_MAX}`,
    );
  }
  return async (input: Input, init?: RequestInit): Promise<Response> => {
    const { request, signal, isReplayable, sent } = await prepare(input, init);
    // The vendors' SDKs fetch such a URL to detect features.
    if (request.url.startsWith("data:")) return send(input, init);
    const estimate = cost ? { ...cost, ...preset.estimate?.(request) } : preset.estimate?.(request);
    const deadline = now() + timeoutMs;
    let next = acquire(estimate, timeoutMs, signal);
    for (let retries = isReplayable ? maxRetries : 0; ; retries--) {
      const permit = await next.catch((error) => ownRefusal(error, signal));
      if (permit instanceof Response) return permit;
      const hold = new Hold(permit, signal);
      try {
        const response = await send(input, { ...sent, signal: hold.signal });
        hold.limit(maxHoldMs);
        const { status, headers } = response;
        const body = new ResponseBody(response);
        const refusal = await preset.refusal?.({ status, headers, json: () => body.json() });
        if (refusal === undefined || refusal === null) {
          const observe = settler(preset, estimate, headers, hold);
          return await relay(response, body.stream(observe, hold.end), hold);
        }
        if (refusal !== "permanent") permit.throttled(refusal);
        const isInTime = refusal !== "permanent" && now() + refusal < deadline;
        // Without the cluster there is no backoff to wait for.
        if (!isInTime || retries === 0 || !permit.fencingToken) {
          // The backoff must not wait for the caller to read the body.
          await permit.end("failed");
          const final = { status: refusal === "permanent" ? status : 429, isFinal: true };
          return await relay(response, body.stream(undefined, hold.end), hold, final);
        }
        body.discard();
        next = hold.requeue();
      } catch (error) {
        await hold.fail(error);
        throw error;
      }
    }
  };
}

/** One attempt's use of a permit. The attempt is aborted if the permit is lost or held too long. */
class Hold {
  readonly #permit: Permit;
  readonly #controller = new AbortController();
  readonly #unfollow: (() => void)[];
  #timer: NodeJS.Timeout | undefined;
  #isOver = false;

  constructor(permit: Permit, signal: AbortSignal | undefined) {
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

  settle(cost: Cost | undefined): void {
    if (cost && !this.#isOver) this.#permit.settle(cost);
  }

  readonly end = (isComplete: boolean): Promise<void> => {
    this.#stop();
    return this.#permit.end(isComplete ? "succeeded" : "failed");
  };

  fail(reason: unknown): Promise<void> {
    this.#controller.abort(reason);
    return this.end(false);
  }

  requeue(): Promise<Permit> {
    this.#stop();
    return this.#permit.requeue();
  }

  #stop(): void {
    this.#isOver = true;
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

/** Returns an observer that settles the usage which a response reports. */
function settler(preset: Preset, estimate: Cost | undefined, headers: Headers, hold: Hold) {
  // Charges the part of an estimate that was too large to take in advance.
  hold.settle(estimate);
  const read = preset.usage?.(estimate ?? {});
  return read && messageObserver(headers, (message) => hold.settle(read(message)));
}

/** Copies the vendor's response with another body. */
async function relay(
  response: Response,
  body: ReadableStream<Uint8Array>,
  hold: Hold,
  { status, isFinal } = { status: response.status, isFinal: false },
): Promise<Response> {
  if (!response.body) await hold.end(true);
  const headers = new Headers(response.headers);
  if (isFinal) headers.set("x-should-retry", "false");
  const statusText = status === response.status ? response.statusText : "Too Many Requests";
  const copy = new Response(response.body && body, { status, statusText, headers });
  const { url, redirected, type } = response;
  return Object.defineProperties(copy, {
    url: { value: url },
    redirected: { value: redirected },
    type: { value: type },
  });
}

/** Turns a failure to get a permit into a response, because SDKs would retry an exception. */
function ownRefusal(error: unknown, signal: AbortSignal | undefined): Response {
  signal?.throwIfAborted();
  if (!(error instanceof FermataError) || error instanceof LeaseLost) throw error;
  const headers = new Headers({ "x-should-retry": "false", "fermata-error": error.name });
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
