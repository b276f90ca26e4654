// Passes the launches and immediate takes of one tick to the worker as one operation each, since an
// operation costs several times as much as a call in it.
import type { ErrorData, Outcomes } from "./protocol";
import { begin, type Reply, unposted } from "./thread";

/** The most takes that the cluster accepts as one. */
const COUNT_MAX = 1000;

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

export function launch(settings: string, body: string): Promise<Outcomes["submit"]> {
  return joinable(settings, "/v1/jobs", Launches).add(body);
}

export function takeNow(settings: string, path: string, body: string, signal?: AbortSignal) {
  // An abort ends the whole operation, so such a call has its own.
  return (signal ? new Takes(settings, path, signal) : joinable(settings, path, Takes)).add(body);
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

/** One client's launches. */
class Launches {
  readonly #bodies: string[] = [];
  readonly #waiters: Waiter<"submit">[] = [];

  constructor(settings: string) {
    begin(settings, "submit", [this.#bodies], undefined, (reply) =>
      settle(this.#waiters, reply, (error) => ({ error })),
    );
  }

  add(body: string): Promise<Outcomes["submit"]> {
    this.#bodies.push(body);
    return new Promise((resolve) => this.#waiters.push(resolve));
  }
}

/** One client's takes from one quota. Those with the same body form a group. */
class Takes {
  readonly #bodies: string[] = [];
  readonly #counts: number[] = [];
  readonly #groups: Waiter<"tryTake">[][] = [];
  /** The index of each body's last group. */
  readonly #indexes = new Map<string, number>();

  constructor(settings: string, path: string, signal?: AbortSignal) {
    const waiters: Waiter<"tryTake">[] = [];
    begin(settings, "tryTake", [path, this.#bodies, this.#counts], signal, (reply) => {
      // The worker numbers the calls group by group.
      if (waiters.length === 0) for (const group of this.#groups) waiters.push(...group);
      settle(waiters, reply, (error) => [error]);
    });
  }

  add(body: string): Promise<Outcomes["tryTake"]> {
    return new Promise((resolve) => {
      const at = this.#indexes.get(body);
      if (at !== undefined && this.#counts[at]! < COUNT_MAX) {
        this.#counts[at] = this.#groups[at]!.push(resolve);
      } else {
        this.#indexes.set(body, this.#bodies.push(body) - 1);
        this.#counts.push(1);
        this.#groups.push([resolve]);
      }
    });
  }
}
