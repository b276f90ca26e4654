// Sends takes that do not wait as a few requests, and gives each take its outcome.
import { pick } from "../base/json";
import type { Signal } from "../base/signal";
import { encodeError, type Outcomes, type RateLeft } from "../base/thread-messages";
import { now } from "../base/time";
import { type ApiResponse, isSuccess, rateOf, rejection } from "../http/api-response";
import type { PostOptions } from "../http/batch";
import { keyed } from "../http/call";
import type { Cluster } from "./shared";

/** The most identical takes that the cluster accepts as one. */
const COUNT_MAX = 1000;
/** Short enough for a burst to keep the client and the cluster busy at the same time. */
const LIST_TAKES_MAX = 128;
/** One request with `count` costs the cluster about as much as this many takes of a list. */
const GROUP_SIZE_MIN = 8;

/** A take, or several identical ones. */
export interface Take {
  count: number;
  /** The index of the first call in its operation. The identical calls have the next indices. */
  number: number;
  tenant: string | undefined;
  /** Has this take's amounts from `offset` on. */
  amounts: number[];
  offset: number;
}

/** What the takes have in common. */
interface Shared {
  path: string;
  priority: number | undefined;
  units: string[];
  /** Whether all of the tenants are inherited. Otherwise none is. */
  isInherited: boolean;
}

interface ListResults {
  failures: { index: number; status: number; body: unknown }[];
  rates: {
    unit: (string | null)[];
    limit: number[];
    remaining: number[];
    resets_in_ms: (number | null)[];
  };
}

/** `isShared` says that other takes get the same object. */
type Report<T> = (take: T, outcome: Outcomes["tryTake"], isShared: boolean) => void;

export class TakeRequests<T extends Take> {
  readonly #options: PostOptions;

  constructor(
    private readonly cluster: Cluster,
    private readonly shared: Shared,
    signal: Signal,
    private readonly report: Report<T>,
  ) {
    this.#options = { began: now(), signal };
  }

  send(takes: T[], mayList = true): void {
    const groups = this.#groupIdentical(
      takes,
      mayList ? countOf(takes) / GROUP_SIZE_MIN : Infinity,
    );
    if (!groups) for (const list of chunks(singles(takes), LIST_TAKES_MAX)) this.#sendList(list);
    for (const group of groups ?? []) {
      if (countOf(group) <= COUNT_MAX) this.#sendCounted(group);
      else for (const counted of chunks(singles(group), COUNT_MAX)) this.#sendCounted(counted);
    }
  }

  /** Returns undefined if there are several groups and more than `groupsMax`: a list is cheaper. */
  #groupIdentical(takes: T[], groupsMax: number): Iterable<T[]> | undefined {
    const groups = new Map<string, T[]>();
    for (const take of takes) {
      let key = take.tenant == null ? "" : `:${take.tenant}`;
      for (let at = 0; at < this.shared.units.length; at++) key = `${amountOf(take, at)} ${key}`;
      const group = groups.get(key);
      if (group) group.push(take);
      else if (groups.set(key, [take]).size > Math.max(groupsMax, 1)) return undefined;
    }
    return groups.values();
  }

  #sendList(takes: T[]): void {
    const costs = this.#byUnit((at) => takes.map((take) => amountOf(take, at)));
    const body = {
      tenants: takes.map((take) => take.tenant),
      costs,
      tenant_inherited: this.shared.isInherited || undefined,
      priority: this.shared.priority,
    };
    this.#post(takes, body, takes.length, (response) => {
      const { failures, rates } = (response.body ?? {}) as Partial<ListResults>;
      if (!Array.isArray(failures) || !rates) {
        // One unreadable take, or a proxy's size limit, must not fail the others.
        if (response.status === 400 || response.status === 413) return this.send(takes, false);
        return this.#reportAll(takes, [rejection(response.status, response.body)]);
      }
      let failed = 0;
      takes.forEach((take, at) => {
        const failure = failures[failed]?.index === at ? failures[failed++] : undefined;
        const unit = rates.unit[at];
        const rate: RateLeft | undefined = unit
          ? [unit, rates.limit[at]!, rates.remaining[at]!, rates.resets_in_ms[at] ?? undefined]
          : undefined;
        this.report(take, [failure && rejection(failure.status, failure.body), rate], false);
      });
    });
  }

  /** Sends identical takes, of which a part may be granted. */
  #sendCounted(takes: T[], isRest = false): void {
    const first = takes[0]!;
    const count = countOf(takes);
    const cost = this.#byUnit((at) => amountOf(first, at));
    const body = {
      count: count > 1 ? count : undefined,
      cost,
      tenant: first.tenant,
      tenant_inherited: this.shared.isInherited || undefined,
      priority: this.shared.priority,
    };
    this.#post(takes, body, 1, (response) => {
      const granted = grantedOf(response, count);
      const rate = rateOf(response);
      if (granted === count) return this.#reportAll(takes, [undefined, rate]);
      if (granted === 0)
        return this.#reportAll(takes, [rejection(response.status, response.body), rate]);
      const rest = singles(takes);
      this.#reportAll(rest.splice(0, granted), [undefined, rate]);
      // The others ask again, to get their denial. Against a rate that keeps refilling, a group
      // would in effect wait, so the third round is one of single takes.
      for (const group of chunks(rest, isRest ? 1 : COUNT_MAX)) this.#sendCounted(group, true);
    });
  }

  #byUnit<V>(valueAt: (at: number) => V): Record<string, V> | undefined {
    const { units } = this.shared;
    return units.length > 0
      ? Object.fromEntries(units.map((unit, at) => [unit, valueAt(at)]))
      : undefined;
  }

  #post(
    takes: T[],
    body: object,
    weight: number,
    onResponse: (response: ApiResponse) => void,
  ): void {
    const post = keyed(this.shared.path, JSON.stringify(body));
    post.weight = weight;
    this.cluster.calls.add(post, this.#options, onResponse, (error) => {
      this.cluster.outage?.callFailed(error);
      this.#reportAll(takes, [encodeError(error)]);
    });
  }

  #reportAll(takes: T[], outcome: Outcomes["tryTake"]): void {
    for (const take of takes) this.report(take, outcome, true);
  }
}

const amountOf = ({ amounts, offset }: Take, unit: number) => amounts[offset + unit]!;

const countOf = (takes: Take[]) => takes.reduce((sum, { count }) => sum + count, 0);

function singles<T extends Take>(takes: T[]): T[] {
  const all = [];
  for (const take of takes) {
    if (take.count === 1) all.push(take);
    else
      for (let at = 0; at < take.count; at++)
        all.push({ ...take, count: 1, number: take.number + at });
  }
  return all;
}

function chunks<T>(items: T[], size: number): T[][] {
  const parts = [];
  for (let at = 0; at < items.length; at += size) parts.push(items.slice(at, at + size));
  return parts;
}

/** Returns 0 for an error, and for a response that makes no sense. */
function grantedOf(response: ApiResponse, count: number): number {
  if (!isSuccess(response)) return 0;
  const granted = count === 1 ? 1 : (pick(response.body, "granted") as number);
  return Number.isInteger(granted) && granted > 0 && granted <= count ? granted : 0;
}
