// Decides what follows a vendor's refusal: who waits, for how long, and what the cluster is told.
//
// A refusal delays its own call. The cluster slows the quota once several calls were refused, and
// pauses it for a delay that the vendor names for the account.
import type { Report } from "../base/thread-messages";
import { now } from "../base/time";
import { RULES } from "../quotas/vendor-rules";
import type { VendorRequest } from "./messages";
import { needsConfirmation, type Verdict } from "./refusals";

const rules = RULES.refusals;
/** For how many quotas, models and tiers the last responses are kept. */
const MODELS_MAX = 100;

export type Model = [quota: string, model: string, tier: string | undefined];

/** Recognizes a model or tier that the vendor refuses while it serves others of the same quota. */
export class ServedModels {
  readonly #served = new Map<string, { quota: string; at: number; refusedSince?: number }>();

  noteSuccess(model: Model): void {
    const key = JSON.stringify(model);
    if (!this.#served.has(key) && this.#served.size >= MODELS_MAX) this.#served.clear();
    this.#served.set(key, { quota: model[0], at: now() });
  }

  /** Returns whether only this model seems to be refused. */
  noteRefusal(model: Model, { namesModel }: Verdict): boolean {
    const own = this.#served.get(JSON.stringify(model));
    const refusedSince = own ? (own.refusedSince ??= now()) : -Infinity;
    const since = Math.max(
      namesModel ? -Infinity : refusedSince,
      now() - rules.served_recently_s * 1000,
    );
    return [...this.#served.values()].some(
      (it) => it !== own && it.quota === model[0] && it.at > since,
    );
  }
}

export interface RetryDecision {
  /** The time until the call may be sent again. */
  waitMs: number;
  resends: boolean;
  /** Whether the quota or tenant waits too. */
  pauses: boolean;
  report: Report["refused"];
  /** Whether the response says something new about the account that the quota stands for. */
  isAboutAccount: boolean;
}

/** The refusals of one call. */
export class RetryState {
  #refusals = 0;
  #hasPaused = false;

  constructor(
    private readonly request: VendorRequest,
    private readonly deadline: number,
    private readonly options: { maxRetries?: number; tenantOnly?: boolean },
  ) {}

  decide(verdict: Verdict): RetryDecision {
    const { kind, delayMs } = verdict;
    const { tenantOnly = false } = this.options;
    const isSdkRetry = (this.request.headers.get(rules.retry_header) ?? "0") !== "0";
    const isRepeat = this.#refusals > 0 || isSdkRetry;
    const isNamed = delayMs !== undefined && !needsConfirmation(verdict);
    // A call pauses the others only once, because it may be the only one that is refused.
    const pauses =
      kind === "pause" || (kind === "limit" && !this.#hasPaused && (isNamed || tenantOnly));
    let waitMs = delayMs ?? 0;
    if (!(pauses && isNamed)) {
      waitMs = Math.min(Math.max(waitMs, this.#backoffMs()), rules.pause_s_max * 1000);
    }
    const isShared = ["pause", "limit", "unavailable"].includes(kind) && !tenantOnly;
    const report = {
      repeat: isRepeat || undefined,
      retry_after_s: needsConfirmation(verdict) ? Math.ceil(waitMs / 1000) : undefined,
    };
    const resends = this.#refusals < this.#retriesMax(kind) && now() + waitMs < this.deadline;
    this.#refusals++;
    this.#hasPaused ||= pauses;
    const isAboutAccount = isShared && !isRepeat;
    return { waitMs, resends, pauses, report: isShared ? report : undefined, isAboutAccount };
  }

  #backoffMs(): number {
    const first = rules.backoff_s_first * 1000;
    const grown = Math.min(first * 2 ** this.#refusals, rules.backoff_s_max * 1000);
    // It shrinks again near the deadline, so that the whole timeout is used.
    return Math.min(grown * (1 - Math.random() / 4), Math.max(first, (this.deadline - now()) / 2));
  }

  #retriesMax(kind: Verdict["kind"]): number {
    const isSafe = rules.safe_methods.includes(this.request.method.toUpperCase());
    // After a 503, the work may have been done.
    if (kind === "permanent" || (kind === "unavailable" && !isSafe)) return 0;
    // A limit ends by itself, but a vendor that is down may stay so.
    return (
      this.options.maxRetries ?? (kind === "limit" || kind === "own" ? Infinity : rules.retries)
    );
  }
}
