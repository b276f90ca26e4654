// Keeps an attempt that the vendor's SDK retries from counting as failed work.
//
// The official SDKs number their attempts, but do not say which is the last, and a completion cannot
// be changed. A failed attempt therefore keeps its permit until the retry arrives or is overdue.
import { setTimeout as sleep } from "node:timers/promises";
import { beforeTestNodeStops } from "../base/routing";
import type { Release } from "../quotas/permit";
import { RULES } from "../quotas/vendor-rules";
import type { VendorRequest } from "./messages";
import { retryAfterMs } from "./refusals";

const rules = RULES.sdk_retries;

export interface SdkAttempt {
  url: string;
  body: string;
  retryCount: number;
}

export function sdkAttempt({ url, headers }: VendorRequest, body: unknown): SdkAttempt | undefined {
  const count = headers.get(RULES.refusals.retry_header) ?? "";
  if (!/^\d+$/.test(count)) return undefined;
  return { url, body: typeof body === "string" ? body : "", retryCount: Number(count) };
}

const keyOf = ({ url, body, retryCount }: SdkAttempt) => `${retryCount} ${url} ${body}`;

export class SdkRetries {
  /** The SDKs' default, until this application's requests show another limit. */
  #retriesMax = rules.default_count;
  readonly #held = new Map<string, Set<Release>>();

  /** How long to wait for a retry, or undefined if none is expected soon. */
  retryWaitMs({ retryCount }: SdkAttempt, headers: Headers): number | undefined {
    const retryAfterS = (retryAfterMs(headers) ?? 0) / 1000;
    if (retryCount >= this.#retriesMax || retryAfterS > rules.backoff_s_max) return undefined;
    if (headers.get("x-should-retry") === "false") return undefined;
    const backoffS = Math.min(rules.backoff_s_first * 2 ** retryCount, rules.backoff_s_max);
    return (Math.max(backoffS, retryAfterS) + rules.margin_s) * 1000;
  }

  hold(attempt: SdkAttempt, waitMs: number, release: Release): void {
    const key = keyOf(attempt);
    const held = this.#held.get(key) ?? new Set();
    const releaseOnce = async (isRetried = false) => {
      if (!held.delete(releaseOnce)) return;
      if (!isRetried) this.#retriesMax = attempt.retryCount;
      if (held.size === 0) this.#held.delete(key);
      await release(isRetried);
    };
    this.#held.set(key, held.add(releaseOnce));
    // A process that exits first reports the failure along with its other permits.
    void sleep(waitMs, false, { ref: false }).then(releaseOnce);
    beforeTestNodeStops(releaseOnce);
  }

  /** Releases the attempt that this one retries, or the oldest of several identical ones. */
  async releasePrevious(attempt: SdkAttempt): Promise<void> {
    this.#retriesMax = Math.max(this.#retriesMax, attempt.retryCount);
    const [release] =
      this.#held.get(keyOf({ ...attempt, retryCount: attempt.retryCount - 1 })) ?? [];
    await release?.(true);
  }
}
