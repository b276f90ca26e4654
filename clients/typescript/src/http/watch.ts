// Waits for many jobs with one long poll, `POST /v1/watches/{id}`.
//
// A further request adds jobs and ends the one before it, so two connections alternate. After any
// failure a report may be lost, and the whole list is sent again under a new ID.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { coalesced } from "../base/deadlines";
import { ABORTED, Signal } from "../base/signal";
import type { JobView } from "../base/thread-messages";
import { now } from "../base/time";
import { type ApiResponse, bodyOf } from "./api-response";
import { Failure, pauseMs, RESPONSE_MS, type Retry } from "./retries";
import type { Sender } from "./sender";

/** It also bounds the delay that a silently broken connection causes. */
const WAIT_MS = 10_000;
/** A node without room for a long poll responds at once. */
const POLL_MS_MIN = 500;
/** Additions and removals each get half of the IDs that a request may have. */
const CHANGES_MAX = 10_000;
/** Half of the cluster's limit, which also counts jobs whose removal is not sent yet. */
const JOBS_MAX = 50_000;

/** Why a job has not started. It replaces the job's earlier explanation. */
export interface Explanation {
  id: string;
  message?: string;
  retry_after_ms?: number;
  /** Whether the wait cannot succeed. */
  times_out?: boolean;
  cost_max_too_high?: boolean;
}

interface Waiter {
  until: "start" | "end";
  resolve: (job: JobView | undefined) => void;
  reject: (error: unknown) => void;
  explain: ((explanation: Explanation) => void) | undefined;
  /** Set while the watch fails. */
  retry?: Retry;
}

interface Reports {
  jobs?: JobView[];
  unknown?: string[];
  waits?: Explanation[];
  expired?: boolean;
  retry_after_ms?: Record<string, number>;
}

/** The watch as the leader knows it under one ID. */
class Registration {
  readonly id = randomUUID();
  readonly requests = new Set<Signal>();
  /** The changes that are not sent yet. */
  readonly added: Set<string>;
  readonly removed = new Set<string>();
  sent = 0;
  isOpen = false;

  constructor(jobs: Iterable<string>) {
    this.added = new Set(jobs);
  }
}

export class Watch {
  readonly #sender: Sender;
  readonly #waiters = new Map<string, Set<Waiter>>();
  #current = new Registration([]);
  /** Registrations that failed in a row. */
  #failures = 0;
  #pause: NodeJS.Timeout | undefined;

  constructor(sender: Sender) {
    this.#sender = sender;
  }

  get hasRoom(): boolean {
    return this.#waiters.size < JOBS_MAX;
  }

  /**
   * Returns the job once it has got that far or has ended, or undefined if it is unknown.
   * With `explain`, the leader also says why the job has not started.
   */
  wait(
    id: string,
    until: Waiter["until"],
    signal: Signal,
    explain?: Waiter["explain"],
  ): Promise<JobView | undefined> {
    return new Promise((resolve, reject) => {
      const waiter = { until, resolve, reject, explain };
      this.#waiters.set(id, (this.#waiters.get(id) ?? new Set<Waiter>()).add(waiter));
      this.#current.removed.delete(id);
      this.#current.added.add(id);
      signal.onAbort((reason) => this.#drop(id, waiter, reason));
      this.#flush();
    });
  }

  #drop(id: string, waiter: Waiter, error: unknown): void {
    const waiters = this.#waiters.get(id);
    if (!waiters?.delete(waiter)) return;
    waiter.reject(error);
    if (waiters.size > 0) return;
    this.#waiters.delete(id);
    this.#current.added.delete(id);
    // It goes with the next request, since a needless report does no harm.
    this.#current.removed.add(id);
    if (this.#waiters.size === 0) this.#restart();
  }

  #restart(): void {
    const { requests } = this.#current;
    this.#current = new Registration(this.#waiters.keys());
    for (const request of requests) request.abort(ABORTED);
  }

  readonly #flush = coalesced(() => {
    const { requests, added, isOpen } = this.#current;
    if (this.#waiters.size === 0 || this.#pause) return;
    if (requests.size === 0) void this.#poll(this.#current);
    if (requests.size === 1 && isOpen && added.size > 0) void this.#poll(this.#current);
  });

  async #poll(registration: Registration): Promise<void> {
    const isNew = !registration.isOpen;
    const waitMs = isNew ? 0 : WAIT_MS;
    const number = ++registration.sent;
    const body = JSON.stringify({
      new: isNew,
      number,
      ...this.#changes(registration),
      wait_ms: waitMs,
    });
    const signal = new Signal();
    registration.requests.add(signal);
    try {
      const outcome = await this.#sender.attempt(
        { method: "POST", path: `/v1/watches/${registration.id}`, body },
        { responseMs: waitMs + RESPONSE_MS, signal },
      );
      signal.throwIfAborted();
      if (outcome instanceof Failure) this.#recover(outcome);
      else if (this.#receive(outcome, isNew) && !isNew && number === registration.sent) {
        await sleep(Math.max(0, outcome.sentAt + POLL_MS_MIN - now()));
      }
    } catch (error) {
      if (!signal.reason) this.#dropIf(() => error);
    }
    registration.requests.delete(signal);
    this.#flush();
  }

  #changes({ added, removed }: Registration) {
    const changes: Record<string, string[]> = { start: [], end: [], remove: drain(removed) };
    for (const id of drain(added)) {
      const waiters = [...(this.#waiters.get(id) ?? [])];
      const until = waiters.some((it) => it.until === "start") ? "start" : "end";
      (changes[waiters.some((it) => it.explain) ? "explain" : until] ??= []).push(id);
    }
    return changes;
  }

  /** Returns whether the response reported no job. */
  #receive(response: ApiResponse, isNew: boolean): boolean {
    const reports = bodyOf<Reports>(response);
    const { jobs = [], unknown = [], waits = [], expired, retry_after_ms: delays } = reports;
    if (expired) {
      this.#recover();
      return false;
    }
    this.#current.isOpen = true;
    // The pauses keep growing if only the long polls fail.
    if (!isNew) this.#failures = 0;
    else for (const waiters of this.#waiters.values()) for (const it of waiters) delete it.retry;
    for (const job of jobs) {
      const retry_after_ms = Number(delays?.[job.id]);
      this.#report(job.id, retry_after_ms ? { ...job, retry_after_ms } : job);
    }
    for (const id of unknown) this.#report(id, undefined);
    for (const wait of waits) this.#waiters.get(wait.id)?.forEach((it) => it.explain?.(wait));
    return jobs.length + unknown.length + waits.length === 0;
  }

  #report(id: string, job: JobView | undefined): void {
    const waiters = this.#waiters.get(id);
    if (!waiters) return;
    for (const waiter of waiters) {
      if (job && !job.ended_at && waiter.until === "end") continue;
      waiters.delete(waiter);
      waiter.resolve(job);
    }
    if (waiters.size > 0) {
      this.#current.added.add(id);
    } else {
      this.#waiters.delete(id);
      this.#current.added.delete(id);
    }
  }

  #recover(failure?: Failure): void {
    if (failure) {
      this.#dropIf((waiter) => {
        waiter.retry ??= this.#sender.begin(Infinity, 0, now());
        return this.#sender.charge(waiter.retry, failure);
      });
    }
    this.#restart();
    this.#pause ??= setTimeout(() => {
      this.#pause = undefined;
      this.#flush();
    }, pauseMs(++this.#failures));
  }

  /** Rejects each waiter for which `errorOf` returns an error. */
  #dropIf(errorOf: (waiter: Waiter) => unknown): void {
    for (const [id, waiters] of this.#waiters) {
      for (const waiter of waiters) {
        const error = errorOf(waiter);
        if (error) this.#drop(id, waiter, error);
      }
    }
  }
}

/** Removes as many IDs as one request may have. */
function drain(ids: Set<string>): string[] {
  const drained = [];
  for (const id of ids) {
    if (drained.length === CHANGES_MAX) break;
    drained.push(id);
    ids.delete(id);
  }
  return drained;
}
