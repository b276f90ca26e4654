// What this process has learned about model names, such as the model behind an Azure deployment.
//
// A name without a price gets one trial call. Where money is limited, its other calls wait for it.
// A trial without a complete response is repeated after a backoff, because each one may be billed.
// It is charged once a later call reveals the price.
import { onAbort } from "../base/abort";
import { now } from "../base/time";
import { QuotaTimeout } from "../errors";
import type { PresetCost } from "./metered-cost";
import type { ModelUsage } from "./tally";

const NAMES_MAX = 10_000;
/** A router serves one name with several models. */
const MODELS_PER_NAME_MAX = 8;
const BACKOFF_MS_FIRST = 10_000;
const BACKOFF_MS_MAX = 3_600_000;

interface Alias {
  /** The other names that its responses gave. */
  models: string[];
  /** The highest cost that one of them stated. */
  statedMicrousd?: number;
  /** Infinite once another trial could reveal nothing new. */
  nextTrialAt: number;
  nextBackoffMs: number;
  /** The worst cases of each trial that ended without a price, by its usage ID. */
  unpaid: Map<string, ModelUsage[]>;
}

/** What one call revealed. */
export interface Finding {
  model?: string;
  statedMicrousd?: number;
  isFinal: boolean;
}

const aliases = new Map<string, Alias>();
/** For each running trial, the callbacks of the calls that wait for it. */
const trials = new Map<string, Set<() => void>>();

export const aliasKey = ({ host, model }: ModelUsage) => `${host} ${model}`;

/** Undefined until a call with this name may have been billed. */
export const findAlias = (call: ModelUsage) => aliases.get(aliasKey(call));

/** The time until the name may get a trial call, which is infinite if it gets no more. */
export const trialWaitMs = (key: string) =>
  Math.max(0, (aliases.get(key)?.nextTrialAt ?? -Infinity) - now());

/** Records a call that may have been billed, even if it revealed nothing. */
export function learnAlias(call: ModelUsage, { model, statedMicrousd, isFinal }: Finding): void {
  const alias: Alias = findAlias(call) ?? {
    models: [],
    nextTrialAt: -Infinity,
    nextBackoffMs: BACKOFF_MS_FIRST,
    unpaid: new Map(),
  };
  if (model && model !== call.model && !alias.models.includes(model)) {
    alias.models = [...alias.models, model].slice(-MODELS_PER_NAME_MAX);
  }
  if (statedMicrousd !== undefined) {
    alias.statedMicrousd = Math.max(alias.statedMicrousd ?? 0, statedMicrousd);
  }
  if (isFinal) {
    alias.nextTrialAt = Infinity;
  } else if (now() >= alias.nextTrialAt) {
    // Calls that fail during a backoff were not its trial, and do not extend it.
    alias.nextTrialAt = now() + alias.nextBackoffMs;
    alias.nextBackoffMs = Math.min(2 * alias.nextBackoffMs, BACKOFF_MS_MAX);
  }
  aliases.set(aliasKey(call), alias);
  if (aliases.size > NAMES_MAX) aliases.delete(aliases.keys().next().value!);
  endTrial(aliasKey(call));
}

function endTrial(key: string): void {
  const waiters = trials.get(key);
  trials.delete(key);
  waiters?.forEach((wake) => wake());
}

/**
 * One request's claim to be the trial call of its model's name.
 * @internal
 */
export class Trial {
  #key: string | undefined;

  /** Returns the estimate to submit with, which needs no price if this is the trial call. */
  claim(estimate: PresetCost): PresetCost {
    const { untried } = estimate;
    if (untried && trialWaitMs(untried) === 0 && !trials.has(untried)) {
      trials.set(untried, new Set());
      this.#key = untried;
    }
    return untried && untried === this.#key ? { ...estimate, unpriced: undefined } : estimate;
  }

  /** Lets another call try, if this one has not been billed. */
  end(): void {
    if (this.#key) endTrial(this.#key);
    this.#key = undefined;
  }
}

export async function awaitTrial(key: string, deadline: number, signal?: AbortSignal) {
  const waiters = trials.get(key);
  if (!waiters) return;
  let wake!: () => void;
  const woken = new Promise<void>((resolve) => waiters.add((wake = resolve)));
  const timer = deadline < Infinity ? setTimeout(wake, Math.max(0, deadline - now())) : undefined;
  const unfollow = onAbort(signal, wake);
  await woken;
  clearTimeout(timer);
  unfollow();
  waiters.delete(wake);
  signal?.throwIfAborted();
  if (trials.get(key) !== waiters) return;
  throw new QuotaTimeout(
    "the model has no price until its first call responds, which took too long",
  );
}
