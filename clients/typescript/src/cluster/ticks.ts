// Passes the submissions, releases and immediate takes of one tick to the worker as one operation each,
// since an operation costs several times as much as a call in it.
import {
  type Demand,
  type ErrorData,
  type Outcomes,
  type PackedReport,
  type RateLeft,
  takeBody,
  type TakeList,
} from "../base/thread-messages";
import { keyed, submission } from "../http/call";
import { sendIfAlone, SUBMISSION, TAKE } from "./lone-call";
import {
  begin,
  beginGuarded,
  endGuarded,
  flushIfAlone,
  idleConnection,
  type Reply,
  unposted,
} from "./thread";

type Waiter<K extends keyof Outcomes> = (outcome: Outcomes[K]) => void;

/** A failure of the whole operation goes to the calls that have no outcome yet. */
function settle<K extends keyof Outcomes>(
  waiters: Waiter<K>[],
  reply: Reply,
  failed: (error: ErrorData) => Outcomes[K],
): void {
  if (reply[0] === "settled") {
    for (let at = reply[2]; at < reply[3]; at++) waiters[at]!(reply[4] as Outcomes[K]);
  } else if (reply[0] === "error") {
    for (const waiter of waiters) waiter(failed(reply[2]));
  }
}

export function submit(
  settings: string,
  body: string,
  hasChosenId: boolean,
): Promise<Outcomes["submit"]> {
  const viaWorker = () => joinable(settings, "/v1/jobs", Submissions).add(body, hasChosenId);
  const direct = idleConnection(settings);
  if (!direct) return viaWorker();
  return sendIfAlone(settings, direct, SUBMISSION, submission(body, hasChosenId), viaWorker);
}

/** `done` is called once. */
export function release(
  settings: string,
  lease: number,
  report: PackedReport,
  done: Waiter<"release">,
): void {
  joinable(settings, "release", Releases).add(lease, report, done);
  // The caller may not await a release, and go on to block the event loop.
  flushIfAlone();
}

export function takeNow(settings: string, path: string, demand: Demand, signal?: AbortSignal) {
  // An abort ends the whole operation, so such a call has its own.
  if (signal) return new Takes(settings, path, signal).add(demand);
  const viaWorker = () => joinable(settings, path, Takes).add(demand);
  const direct = idleConnection(settings);
  if (!direct) return viaWorker();
  return sendIfAlone(settings, direct, TAKE, keyed(path, takeBody(demand)), viaWorker);
}

/** Returns the client's operation for `path` that is not posted yet, or starts one. */
function joinable<T>(
  settings: string,
  path: string,
  Kind: new (settings: string, path: string) => T,
): T {
  let byPath = unposted.get(settings);
  if (!byPath) unposted.set(settings, (byPath = new Map<string, unknown>()));
  let operation = byPath.get(path) as T | undefined;
  if (!operation) byPath.set(path, (operation = new Kind(settings, path)));
  return operation;
}

/** One client's submissions. */
class Submissions {
  readonly #bodies: string[] = [];
  readonly #chosen: number[] = [];
  readonly #waiters: Waiter<"submit">[] = [];

  constructor(settings: string) {
    begin(settings, "submit", [this.#bodies, this.#chosen], undefined, (reply) =>
      settle(this.#waiters, reply, SUBMISSION.failed),
    );
  }

  add(body: string, hasChosenId: boolean): Promise<Outcomes["submit"]> {
    if (hasChosenId) this.#chosen.push(this.#bodies.length);
    this.#bodies.push(body);
    return new Promise((resolve) => this.#waiters.push(resolve));
  }
}

/** One client's releases. */
class Releases {
  readonly #leases: number[] = [];
  readonly #reports: PackedReport[] = [];
  readonly #waiters: (Waiter<"release"> | undefined)[] = [];

  constructor(settings: string) {
    begin(settings, "release", [this.#leases, this.#reports], undefined, (reply) => {
      if (reply[0] === "settled") return this.#settle(reply[2], reply[3], reply[4]);
      const warning = reply[0] === "error" ? reply[2].message : reply[2];
      this.#settle(0, this.#waiters.length, warning);
    });
  }

  add(lease: number, report: PackedReport, done: Waiter<"release">): void {
    this.#leases.push(lease);
    this.#reports.push(report);
    this.#waiters.push(done);
    beginGuarded();
  }

  #settle(from: number, to: number, warning: unknown): void {
    for (let at = from; at < to; at++) {
      const waiter = this.#waiters[at];
      this.#waiters[at] = undefined;
      if (waiter) endGuarded(() => waiter(warning as Outcomes["release"]));
    }
  }
}

/** One client's takes from one quota, in a list for each priority and set of units. */
class Takes {
  readonly #lists: TakeList[] = [];
  readonly #groups = new Map<string, Group>();
  #last: Group | undefined;

  constructor(settings: string, path: string, signal?: AbortSignal) {
    const waiters: Waiter<"tryTake">[] = [];
    begin(settings, "tryTake", [path, this.#lists], signal, (reply) => {
      if (waiters.length === 0) {
        for (const group of this.#groups.values())
          for (const waiter of group.waiters) waiters.push(waiter);
      }
      if (reply[0] !== "granted") return settle(waiters, reply, TAKE.failed);
      const values = reply[2];
      for (let at = 0; at < values.length; at += 5) {
        const rate = values[at + 1] ? (values.slice(at + 1, at + 5) as RateLeft) : undefined;
        waiters[values[at] as number]!([undefined, rate]);
      }
    });
  }

  add({ cost, tenant, tenantSource, priority }: Demand): Promise<Outcomes["tryTake"]> {
    const units = cost ? Object.keys(cost) : [];
    const isInherited = tenantSource === "inherited";
    // Neighbours are mostly alike, which saves building a key.
    if (!this.#last || !fits(this.#last.list, priority, units, isInherited))
      this.#last = this.#group(priority, units, isInherited);
    const { list, waiters } = this.#last;
    const { 2: tenants, 3: amounts, 4: counts } = list;
    const last = counts.length - 1;
    const isSameAmount = (unit: string, at: number) =>
      cost![unit] === amounts[last * units.length + at];
    if (last >= 0 && tenants[last] === tenant && units.every(isSameAmount)) counts[last]!++;
    else {
      tenants.push(tenant);
      counts.push(1);
      for (const unit of units) amounts.push(cost![unit]!);
    }
    return new Promise((resolve) => waiters.push(resolve));
  }

  #group(priority: number | undefined, units: string[], isInherited: boolean): Group {
    const key = JSON.stringify([priority, units, isInherited]);
    let group = this.#groups.get(key);
    if (!group) {
      this.#groups.set(
        key,
        (group = { list: [priority, units, [], [], [], isInherited], waiters: [] }),
      );
      this.#lists.push(group.list);
    }
    return group;
  }
}

interface Group {
  list: TakeList;
  waiters: Waiter<"tryTake">[];
}

function fits(
  list: TakeList,
  priority: number | undefined,
  units: string[],
  isInherited: boolean,
): boolean {
  const known = list[1];
  return (
    list[0] === priority &&
    list[5] === isInherited &&
    known.length === units.length &&
    known.every((unit, at) => unit === units[at])
  );
}
