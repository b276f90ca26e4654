// The worker protocol as a state machine without I/O. `worker-loop` is its driver.
//
// Each `on` method is an event. After any number of them, and at `wakeAt`, the driver calls `tick` and
// performs the `orders`. The transcripts in clients/tests specify it. `ledger` has an attempt's states.
//
// working ──► draining: jobs finish ──► stopping: handlers are told ──► finish
//                 └───────────────────────────┴──► a handler goes on: kill, or else exit
import { CHILD_WINDOW_MS, CODE_INTERRUPTED, FAILURE_BYTES_MAX } from "../../base/handler-messages";
import { type Offer, type Stop, STOP_REASONS } from "../../base/handler-messages";
import { ENDED_CODES } from "../../quotas/permit-machine";
import type { AttemptResult, Ending, MachineSettings, PollResponse } from "./events";
import type { Rejection, Room } from "./events";
import { Lease } from "./lease";
import { type Entry, keyOf, Ledger } from "./ledger";
import type { Key, Order, Poll, PollKind, Topic } from "./orders";
import { Polls, type Status } from "./polls";
import { dropSuccess } from "./results";

/** How long a worker that has stopped its jobs tries to report them. */
export const REPORT_MS = 10_000;
/** A held job that has not begun by then goes back to its queue. */
const HOLD_MS = 250;
/** How long the success of a held job may wait to share a commit. */
const REPORT_DELAY_MS_MAX = 25;

/** After any other error, the request is repeated. */
const isDefinite = (error?: string) =>
  !error || error === "not_active" || ENDED_CODES.includes(error);

export class Machine {
  /** The driver removes those that it performs. */
  readonly orders: Order[] = [];
  wakeAt = Infinity;
  phase: "working" | "draining" | "stopping" = "working";
  readonly ledger = new Ledger();
  readonly lease = new Lease();
  /** Of the handlers that must return. */
  readonly graceEnds = new Map<Key, number>();
  /** How many handlers may run at once, or 0 unless the cluster lets it run ahead. */
  places = 0;
  readonly #polls: Polls;
  #room: Room = { offers: Infinity, nextJobs: Infinity };
  /** Those of the last start that still run. */
  #lastStarted = new Set<Key>();
  #lingerEnds = -Infinity;
  #drainEnds = Infinity;
  #uploadsEnd = Infinity;
  #reportsEnd = Infinity;
  #isShuttingDown = false;
  #isOnStandby = false;
  #isRejected = false;
  #failure: string | undefined;
  #notRequeued = 0;

  constructor(private readonly settings: MachineSettings) {
    this.#polls = new Polls(this.ledger, this.lease, this.orders, settings.requeue);
  }

  /** `jitter` scales a pause that begins now. */
  tick(time: number, jitter = 1): void {
    const [ledger, polls, room] = [this.ledger, this.#polls, this.#room];
    this.#enforceDeadlines(time);
    this.wakeAt = Infinity;
    if (this.#mustExit(time)) return;
    this.wakeAt = Math.min(this.#nextDeadline(time), ledger.releaseWithheld(time));
    if (room.isBusy) ledger.dropOffers();
    else ledger.admit(room.offers);
    if (ledger.held.size > 0) this.#beginHeld(time);
    this.wakeAt = Math.min(this.wakeAt, ledger.heldUntil);
    polls.status = this.#status();
    if (this.phase !== "working") {
      const givesUp = this.#isRejected || time >= this.#reportsEnd;
      if ((givesUp ? ledger.running : ledger.entries).size === 0) return this.#finish();
    }
    if (!this.#isRejected) this.#sendPolls(time, jitter);
  }

  #sendPolls(time: number, jitter: number): void {
    const [ledger, polls, room] = [this.ledger, this.#polls, this.#room];
    // It counts from the tick after a start, because starting handlers takes much of that time.
    this.#lingerEnds = Math.min(this.#lingerEnds, time + this.settings.lingerMs);
    const isAwaited = this.#lastStarted.size > 0 || room.isProbing;
    const lingers = isAwaited && ledger.ended.size > 0 && ledger.declining.size === 0;
    const reportAt = Math.max(ledger.reportBy, lingers ? this.#lingerEnds : -Infinity);
    const canBegin = polls.status === "open" && time < this.lease.usableUntil;
    polls.runsAhead = canBegin && this.places > 0;
    // The held jobs are next.
    const nextJobs = canBegin && ledger.held.size === 0 ? room.nextJobs : 0;
    if (room.isProbing) polls.postponeLongPoll();
    const pollAt = polls.send(time, time >= reportAt, nextJobs, jitter);
    this.wakeAt = Math.min(this.wakeAt, pollAt, time < reportAt ? reportAt : Infinity);
  }

  #beginHeld(time: number): void {
    const { ledger, lease } = this;
    const isOverdue = time >= Math.min(ledger.heldUntil, lease.usableUntil);
    if (this.#room.isBusy || isOverdue) ledger.returnHeld();
    const started = new Set<Key>();
    while (started.size < this.#room.nextJobs) {
      const entry = ledger.nextHeld(this.places);
      if (!entry) break;
      this.#start(time, entry, started);
    }
    // While more are held, each start would put the report off again.
    if (started.size > 0 && ledger.held.size === 0) {
      [this.#lastStarted, this.#lingerEnds] = [started, Infinity];
    }
  }

  /** Follows `exit` and the end of the handlers. It has every result, however large. */
  lastPoll(time: number): Poll {
    this.#interruptUploads();
    this.ledger.releaseWithheld(Infinity);
    this.#polls.status = this.#status();
    const results = [...this.ledger.ended.values()];
    const completed = results.map((entry) => entry.completion);
    return this.#polls.build(time, this.#polls.report, results, { completed });
  }

  // Events of the application

  /** With a `failure`, the worker ends with that error. */
  onDrain(time: number, failure?: string): void {
    this.#failure ??= failure;
    if (this.phase !== "working") return;
    [this.phase, this.#drainEnds] = ["draining", time + this.settings.drainTimeoutMs];
    this.ledger.dropOffers();
    this.ledger.dropHeld();
    this.#polls.report.endPause();
  }

  /** Drains because the process is to end. Its children may have got the same signal. */
  onShutDown(time: number): void {
    this.#isShuttingDown = true;
    this.onDrain(time);
    for (const entry of this.ledger.withheld.values()) this.#interrupt(entry);
  }

  /** Handlers get `graceMs`, and their reports some more time. A repeat can only shorten those. */
  onStop(time: number, why: string, graceMs = this.settings.graceMs, reportMs = REPORT_MS): void {
    const { running } = this.ledger;
    this.onDrain(time);
    if (this.phase !== "stopping" && running.size > 0) {
      this.#warn("stopping", `telling ${running.size} jobs to stop: ${why}`);
    }
    [this.phase, this.#drainEnds] = ["stopping", Infinity];
    this.#uploadsEnd = Math.min(this.#uploadsEnd, time + graceMs);
    this.#reportsEnd = Math.min(this.#reportsEnd, time + graceMs + reportMs);
    for (const entry of running.values()) this.#requireStop(entry, "shutdown", time + graceMs);
  }

  // Events of the handlers

  onRoom(room: Room): void {
    this.#room = room;
  }

  /** Like `Room.offers`, but only for the offers that wait now. Returns how many it admits. */
  onAdmit(width: number): number {
    return this.ledger.admit(width);
  }

  /** The leader lacks the progress of some job. */
  onProgress(): void {
    this.#polls.hasNewProgress = true;
  }

  onDeclined(key: Key): void {
    const entry = this.ledger.running.get(key);
    if (entry) this.ledger.declining.set(key, entry);
  }

  onEnded(time: number, key: Key, ending: Ending): void {
    const { completion, isInterrupted } = ending;
    const entry = this.#endRun(key);
    entry.completion = completion;
    entry.resultBytes = ending.resultBytes;
    if (this.places > 0) completion.duration_us = Math.round((time - entry.beganAt) * 1000);
    // The vendor would refuse them too, and the backoff stops only jobs that are queued.
    if (completion.throttled) this.ledger.returnHeld();
    else if (entry.heldUntil < Infinity && completion.code === 0) {
      entry.reportBy = time + REPORT_DELAY_MS_MAX;
    }
    const isDecided = isInterrupted || completion.retry !== undefined || completion.throttled;
    if (ending.isPermanent && !isDecided) [entry.isPermanent, completion.retry] = [true, false];
    // A handler can notice the end of the lease before it is told.
    const firstStop = entry.stops?.[0] ?? "lease";
    const isOwnStop = firstStop === "shutdown" || firstStop === "lease";
    const suspectsChild = ending.suspectsChild && isOwnStop;
    if (entry.stops?.includes("stale")) {
      this.#forget(key, true);
    } else if (ending.isUncalled && this.places > 0 && entry.stops?.join() === "time_limit") {
      // Other handlers have used up its time.
      this.ledger.move(entry, "returned");
      this.orders.push({ type: "forget", key });
    } else if ((isInterrupted && isOwnStop) || (suspectsChild && this.#isShuttingDown)) {
      this.#interrupt(entry);
    } else if (suspectsChild) {
      entry.withheldUntil = time + CHILD_WINDOW_MS;
      this.ledger.move(entry, "withheld");
    } else if (completion.children !== undefined) {
      this.ledger.move(entry, "uploading");
      this.orders.push({ type: "upload", key });
    } else this.ledger.move(entry, "ended");
  }

  /** The process exits for an unknown reason. The attempt may be the cause, so it must count as lost. */
  onAbandoned(time: number, key: Key): void {
    this.onDrain(time);
    this.ledger.abandoned.push(this.#endRun(key).reference);
    this.#forget(key, true);
  }

  onUploaded(key: Key, error?: string): void {
    const entry = this.ledger.uploading.get(key);
    if (!entry) return;
    if (error === undefined) this.ledger.move(entry, "ended");
    else this.#failUpload(entry, 1, `cannot spawn: ${error}`);
  }

  // Events of the polls

  onResponse(time: number, kind: PollKind, response: PollResponse): void {
    const slot = this.#polls.slot(kind);
    if (!this.lease.renew(time, slot.sentAt, response)) return this.#polls.end(time, slot, false);
    if (response.standby && !this.#isOnStandby) {
      this.#warn("standby", "waits until the previous worker with its ID has drained");
    }
    this.#isOnStandby = response.standby === true;
    this.places = response.places ?? 0;
    this.#polls.onSuccess(time, slot, response, this.#apply(time, response, slot.forgotten));
  }

  /** The poll has got no response. */
  onFailed(time: number, kind: PollKind, cause: string): void {
    this.#polls.onFailure(time, this.#polls.slot(kind), cause);
  }

  /** Returns whether the worker can go on. */
  onRejected(time: number, kind: PollKind, rejection: Rejection): boolean {
    const goesOn = this.#polls.onRejection(time, this.#polls.slot(kind), rejection);
    if (!goesOn) this.onFatal(time, rejection.cause);
    return goesOn;
  }

  onRegistered(time: number, kind: PollKind): void {
    this.#polls.end(time, this.#polls.slot(kind), false);
  }

  /** No further poll can succeed. */
  onFatal(time: number, cause: string): void {
    this.#isRejected = true;
    this.onStop(time, cause);
  }

  #status(): Status {
    if (this.phase === "working") return this.#room.isBusy ? "busy" : "open";
    // The cluster blames a loss during a drain on the deploy, and would not run those jobs apart.
    return this.ledger.abandoned.length > 0 ? "busy" : "draining";
  }

  /** Returns whether the response has changed anything. */
  #apply(time: number, response: PollResponse, forgotten: Set<Key>): boolean {
    const traces = new Map(Object.entries(response.traceparents ?? {}));
    const started = new Set<Key>();
    const accept = (entry: Entry) => {
      entry.traceparent = traces.get(entry.offer.job);
      if (!entry.offer.ahead) return this.#start(time, entry, started);
      entry.heldUntil = time + HOLD_MS;
      // One that is not confirmed has been told to stop.
      this.ledger.move(entry, entry.offer.confirmed ? "held" : "returned");
    };
    const changes = [
      ...response.completed.map((result) => this.#applyCompleted(result)),
      ...(response.no_retry ?? []).map((result) => this.#applyDeclined(time, result)),
      ...response.started.map((result) => this.#applyConfirmed(time, result, accept)),
      ...response.stop.map(({ reason, ...attempt }) => {
        const stop = reason === "time_limit" || reason === "stale" ? reason : "cancelled";
        // An order that a later response has overtaken will not come again, so it is no reason to pause.
        return forgotten.has(keyOf(attempt)) || this.#applyStop(time, keyOf(attempt), stop);
      }),
    ];
    if (response.drain) this.onDrain(time);
    for (const offer of response.launches) {
      const key = keyOf(offer);
      if (this.phase === "working" && !forgotten.has(key))
        this.#applyOffer(time, key, offer, accept);
    }
    if (started.size > 0) [this.#lastStarted, this.#lingerEnds] = [started, Infinity];
    // The cluster holds a long poll back while it has only the same offers.
    return changes.includes(true) || response.launches.length > 0;
  }

  #applyCompleted(result: AttemptResult): boolean {
    const { error, state, warnings } = result;
    if (!isDefinite(error)) return false;
    const key = keyOf(result);
    warnings?.forEach((warning) => this.#warn("result", `job ${result.job}: ${warning}`));
    // A repeated completion is stale if the first one has requeued the job.
    const hasEnded = error !== "stale_attempt" && (state === "complete" || state === "aborted");
    if (hasEnded && this.ledger.ended.get(key)?.awaitsRequeue) this.#noteNotRequeued();
    this.#forget(key);
    return true;
  }

  #applyDeclined(time: number, result: AttemptResult): boolean {
    const key = keyOf(result);
    if (!isDefinite(result.error) || !this.ledger.declining.delete(key)) return false;
    if (result.error) this.#applyStop(time, key, "stale");
    this.orders.push({ type: "decline_result", key, isStored: !result.error });
    return true;
  }

  #applyConfirmed(time: number, result: AttemptResult, accept: (entry: Entry) => void): boolean {
    const { error, state } = result;
    if (error && ENDED_CODES.includes(error)) {
      this.#forget(keyOf(result));
      return true;
    }
    const entry = this.ledger.confirming.get(keyOf(result));
    if (!entry || error || state !== "active" || !this.ledger.canBegin(entry)) return false;
    accept(entry);
    if (this.phase === "stopping")
      this.#requireStop(entry, "shutdown", time + this.settings.graceMs);
    return true;
  }

  /** A confirmed offer may come more than once, and only this worker can prevent a second run. */
  #applyOffer(time: number, key: Key, offer: Offer, accept: (entry: Entry) => void): void {
    const { events } = this.settings;
    let entry = this.ledger.entries.get(key);
    if (entry && !entry.isOffer) return;
    if (events.size > 0 && !events.has(offer.event)) {
      // Only a drain returns an offer without a failure or a timeout.
      const why = `job ${offer.job} is of an event without a handler; check the worker's filter`;
      return this.onDrain(time, why);
    }
    entry ??= this.ledger.add(key, offer);
    if (!offer.ahead && !(offer.confirmed && this.ledger.canBegin(entry))) return;
    entry.offer = offer;
    accept(entry);
  }

  #applyStop(time: number, key: Key, reason: Stop): boolean {
    const entry = this.ledger.entries.get(key);
    if (entry?.state === "running") {
      const isNew = !this.graceEnds.has(key);
      this.#requireStop(entry, reason, time + this.settings.graceMs);
      return isNew;
    }
    // After a time limit the children still start, because the handler has finished.
    if (entry?.state === "uploading" && reason === "cancelled") {
      this.#failUpload(entry, CODE_INTERRUPTED, `stopped: ${STOP_REASONS[reason]}`);
      return true;
    }
    if (entry?.state === "held" && reason !== "stale") {
      this.ledger.move(entry, "returned");
      return true;
    }
    // Only the completion's result says whether the job was requeued.
    if (reason !== "stale" || entry?.awaitsRequeue) return false;
    this.#forget(key);
    return true;
  }

  #warn(topic: Topic, message: string): void {
    this.orders.push({ type: "warn", topic, message });
  }

  #start(time: number, entry: Entry, started: Set<Key>): void {
    const { key, offer, traceparent } = entry;
    this.ledger.move(entry, "running");
    entry.beganAt = time;
    started.add(key);
    this.orders.push({ type: "start", key, offer, traceparent });
  }

  #endRun(key: Key): Entry {
    this.#lastStarted.delete(key);
    this.graceEnds.delete(key);
    return this.ledger.running.get(key)!;
  }

  #forget(key: Key, evenRunning = false): void {
    const entry = this.ledger.entries.get(key);
    if (entry && (evenRunning || entry.state !== "running")) {
      this.ledger.remove(entry);
      if (entry.hasBegun) this.orders.push({ type: "forget", key });
    }
    this.#polls.noteForgotten(key);
  }

  #requireStop(entry: Entry, reason: Stop, graceEnds: number): void {
    this.graceEnds.set(entry.key, Math.min(this.graceEnds.get(entry.key) ?? Infinity, graceEnds));
    this.#tell(entry, reason);
  }

  #tell(entry: Entry, reason: Stop): void {
    if (entry.stops?.includes(reason)) return;
    (entry.stops ??= []).push(reason);
    this.orders.push({ type: "stop", key: entry.key, reason });
  }

  #interrupt(entry: Entry): void {
    this.ledger.move(entry, "ended");
    if (entry.isPermanent) delete entry.completion.retry;
    if (this.settings.requeue) entry.completion.requeue = true;
    else this.#noteNotRequeued();
  }

  #noteNotRequeued(): void {
    // What an earlier outage has interrupted says nothing about the drain.
    if (this.phase !== "working") this.#notRequeued++;
  }

  #failUpload(entry: Entry, code: number, cause: string): void {
    const { key, completion } = entry;
    dropSuccess(completion);
    [completion.code, entry.resultBytes] = [code, FAILURE_BYTES_MAX];
    this.ledger.move(entry, "ended");
    this.orders.push({ type: "fail_upload", key, completion, cause });
  }

  #interruptUploads(): void {
    for (const entry of this.ledger.uploading.values()) {
      this.#failUpload(entry, CODE_INTERRUPTED, `stopped: ${STOP_REASONS.shutdown}`);
      this.#interrupt(entry);
    }
  }

  #enforceDeadlines(time: number): void {
    const { ledger, lease } = this;
    // No grace applies, because a handler may go on if the lease is renewed after all.
    if (time >= lease.usableUntil) ledger.running.forEach((entry) => this.#tell(entry, "lease"));
    // By the end of the outage, another job may have the same ID.
    if (time >= lease.ends && this.#polls.report.state !== "sent") ledger.dropOffers(true);
    if (time >= this.#drainEnds) this.onStop(time, "the drain timeout has expired");
    if (time >= this.#uploadsEnd) this.#interruptUploads();
    if (!this.#isRejected) return;
    for (const key of ledger.declining.keys()) {
      this.orders.push({ type: "decline_result", key, isStored: false });
    }
    ledger.declining.clear();
  }

  #nextDeadline(time: number): number {
    const { usableUntil, exitAt } = this.lease;
    const times = [usableUntil, exitAt, this.#drainEnds, this.#uploadsEnd, this.#reportsEnd];
    for (const ends of this.graceEnds.values()) times.push(ends);
    return times.reduce((next, due) => (due > time ? Math.min(next, due) : next), Infinity);
  }

  /** Kills the handlers that have outlasted the lease or their grace period, or orders the exit. */
  #mustExit(time: number): boolean {
    const { running, uploading } = this.ledger;
    const isExpired = time >= this.lease.exitAt;
    const keys = isExpired
      ? [...running.keys()]
      : [...this.graceEnds.keys()].filter((key) => time >= this.graceEnds.get(key)!);
    if (keys.length === 0) return false;
    const overdue = keys.map((key) => running.get(key)!);
    if (this.settings.canKill) {
      for (const entry of overdue.filter((it) => !it.isKilled)) {
        entry.isKilled = true;
        this.orders.push({ type: "kill", key: entry.key });
      }
      return false;
    }
    const jobs = overdue.map((entry) => entry.reference.job).join(", ");
    if (isExpired) {
      const why = `${STOP_REASONS.lease}, and these jobs still run: ${jobs}`;
      this.orders.push({ type: "exit", cause: "lease", keys, why });
      return true;
    }
    const why = `these jobs did not stop within the grace period: ${jobs}`;
    if (!this.#failure) {
      this.#warn("overdue", `${why}; draining`);
      this.onDrain(time, why);
    }
    // The exit waits for the other jobs, unless they cannot finish either.
    const { blockedMs = 0 } = this.#room;
    const isBlocked = blockedMs > 0 && blockedMs >= this.settings.graceMs;
    if (!isBlocked && (keys.length < running.size || uploading.size > 0)) return false;
    this.orders.push({ type: "exit", cause: "overdue", keys, why });
    return true;
  }

  #finish(): void {
    const { uploading, withheld, ended } = this.ledger;
    this.orders.push({
      type: "finish",
      outcome: this.#isRejected ? "rejected" : this.#isOnStandby ? "standby" : "leave",
      holds: this.ledger.begun(),
      failure: this.#failure,
      notRequeued: this.#notRequeued,
      unreported: uploading.size + withheld.size + ended.size,
    });
  }
}
