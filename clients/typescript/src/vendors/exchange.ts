// Adds what the vendor's response says to the report of one attempt's permit.
import type { Reading } from "../base/thread-messages";
import type { Permit } from "../quotas/permit";
import { readLimits } from "../quotas/readings";
import type { Limiter } from "./limiter";
import type { VendorResponse } from "./messages";
import { githubRefusal, type Verdict, verdictOf } from "./refusals";
import type { Model, RetryDecision, RetryState } from "./retry-state";

/**
 * What the attempts of one call share.
 * @internal
 */
interface Call {
  limiter: Limiter;
  model: Model | undefined;
  retryState: RetryState;
  tenantOnly: boolean | undefined;
}

/** @internal */
export class Attempt {
  #readings: Reading[] | undefined;

  constructor(
    private readonly call: Call,
    private readonly permit: Permit,
  ) {}

  /** Returns the refusal and what follows it, if the response is one. */
  async read(response: VendorResponse): Promise<(Verdict & RetryDecision) | undefined> {
    const { limiter, model, tenantOnly } = this.call;
    const isGithub = limiter.preset.refusal === githubRefusal;
    this.#readings = tenantOnly ? undefined : readLimits(response.headers, { isGithub });
    this.permit.noteResponse({ readings: this.#readings });
    const refusal = this.refuse(await verdictOf(limiter.preset, response));
    if (refusal) return refusal;
    if (response.status >= 500) this.permit.noteFailedStatus(response.status);
    if (model && response.status < 300) limiter.servedModels.noteSuccess(model);
    return undefined;
  }

  refuse(given: Verdict | undefined): (Verdict & RetryDecision) | undefined {
    const verdict = given && this.#inContext(given);
    if (!verdict) return undefined;
    const { retryState, tenantOnly } = this.call;
    const decision = retryState.decide(verdict);
    if (decision.pauses) this.permit.throttled(decision.waitMs, { tenantOnly });
    const readings = decision.isAboutAccount ? this.#readings : undefined;
    this.permit.noteResponse({ readings, refused: decision.report });
    return { ...verdict, ...decision };
  }

  /** Adjusts a verdict to what other models got. */
  #inContext(verdict: Verdict): Verdict {
    const { limiter, model } = this.call;
    if (verdict.kind === "limit" && model && limiter.servedModels.noteRefusal(model, verdict)) {
      return { ...verdict, kind: "own" };
    }
    return verdict;
  }
}
