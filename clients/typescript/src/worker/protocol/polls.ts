// When a worker polls, and what each poll says. Part of the state machine.
//
// The long poll and the report each go round: idle ──► pausing, unless the last made progress ──► sent ──► idle
import { RESPONSE_MS } from "../../http/retries";
import type { Follow, PollResponse, Rejection } from "./events";
import type { Lease } from "./lease";
import { type Entry, keyOf, type Ledger } from "./ledger";
import type { Key, Order, Poll, PollBody, PollKind, Reports } from "./orders";

const WAIT_MS_MAX = 10_000;
const TIMEOUT_MS_MIN = 500;
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 1000;
const WARN_AFTER_MS = 5000;
/** A report's response has the same updates, so a worker that gets jobs from it needs no long poll. */
const QUIET_MS = 5;
const SLOW_REPORT_MS = 250;
/** Another node may accept a key that is being replaced, so it is tried this often and for this long. */
const DENIALS_MIN = 5;
const DENIED_FOR_MS = 2000;

export type Status = "open" | "busy" | "draining";

/** The one poll of its kind that may be in flight. */
class Slot {
  state: "idle" | "pausing" | "sent" = "idle";
  pauseMs = 0;
  /** While it is pausing. */
  sendAt = Infinity;
  sentAt = 0;
  status: Status = "open";
  results: Entry[] = [];
  hasOutput = false;
  hasProgress = false;
  /** Whether it was sent before any response had come. */
  isFirst = false;
  /** What was forgotten since it was sent. Its response may still offer or stop those. */
  readonly forgotten = new Set<Key>();

  constructor(readonly kind: PollKind) {}

  isDue(time: number, isWanted: boolean, jitter: number): boolean {
    if (isWanted && this.state === "idle") {
      this.state = "pausing";
      this.sendAt = time + this.pauseMs * jitter;
    }
    return time >= this.sendAt;
  }

  endPause(): void {
    this.pauseMs = 0;
    if (this.state === "pausing") [this.state, this.sendAt] = ["idle", Infinity];
  }
}

export class Polls {
  readonly longPoll = new Slot("long_poll");
  readonly report = new Slot("report");
  status: Status = "open";
  hasNewProgress = false;
  /** Whether results ask for jobs to hold. */
  runsAhead = false;
  #number = 0;
  #longPollAt = -Infinity;
  #respondedAt = -Infinity;
  #reportedStatus: Status = "open";
  #failingSince = Infinity;
  #hasWarned = false;
  #denials = 0;
  #deniedSince = Infinity;
  /** From where the leader has last asked for the output of each followed attempt. */
  readonly #offsets = new Map<Key, number>();
  /** The requests for output that the next poll responds to. If that fails, the leader asks again. */
  readonly #asked = new Set<Key>();

  constructor(
    private readonly ledger: Ledger,
    private readonly lease: Lease,
    private readonly orders: Order[],
    private readonly requeue: boolean,
  ) {}

  slot(kind: PollKind): Slot {
    return kind === "report" ? this.report : this.longPoll;
  }

  noteForgotten(key: Key): void {
    if (this.longPoll.state === "sent") this.longPoll.forgotten.add(key);
    if (this.report.state === "sent") this.report.forgotten.add(key);
  }

  /** Call this when a report is about to follow, which would end a long poll early. */
  postponeLongPoll(): void {
    this.#longPollAt = Math.max(this.#longPollAt, this.#respondedAt + QUIET_MS);
  }

  /** Orders the polls that are due. Returns when the next one is. */
  send(time: number, mayReport: boolean, nextJobs: number, jitter: number): number {
    const { longPoll, report, ledger } = this;
    const hasNews = this.hasNewProgress || this.status !== this.#reportedStatus;
    const mustReport = report.state === "idle" && (hasNews || (mayReport && ledger.hasReports));
    if (mustReport) this.#longPollAt = time + SLOW_REPORT_MS;
    if (report.isDue(time, mustReport, jitter)) {
      const results = ledger.dueResults();
      const reports = ledger.takeReports(results, nextJobs);
      if (this.runsAhead && results.length > 0) reports.run_ahead = true;
      this.orders.push(this.build(time, report, results, reports));
    }
    if (longPoll.isDue(time, time >= this.#longPollAt, jitter)) {
      this.orders.push(this.build(time, longPoll, [], {}));
    }
    return Math.min(report.sendAt, longPoll.state === "idle" ? this.#longPollAt : longPoll.sendAt);
  }

  build(time: number, slot: Slot, results: Entry[], reports: Reports): Poll {
    const isReport = slot === this.report;
    const intervalMs = Math.min(this.lease.workerTimeoutMs / 3, WAIT_MS_MAX);
    // A report waits for a commit.
    const timeoutMsMax = isReport ? WAIT_MS_MAX : RESPONSE_MS;
    const timeoutMs = Math.min(timeoutMsMax, Math.max(intervalMs, TIMEOUT_MS_MIN));
    const body: PollBody = {
      number: ++this.#number,
      // After a failure, the lease needs a quick renewal.
      wait_ms: isReport || this.#failingSince < Infinity ? 0 : Math.round(intervalMs),
      holds: this.ledger.holds(),
      draining: this.status === "draining",
      busy: this.status === "busy" || undefined,
      requeue: this.requeue || undefined,
      output: this.#takeOutput(results),
      ...reports,
    };
    slot.state = "sent";
    slot.sendAt = Infinity;
    slot.sentAt = time;
    slot.forgotten.clear();
    slot.status = this.status;
    slot.results = results;
    slot.isFirst = !intervalMs;
    slot.hasOutput = body.output !== undefined;
    slot.hasProgress = isReport && this.hasNewProgress;
    if (isReport) this.hasNewProgress = false;
    return {
      type: "poll",
      kind: slot.kind,
      body,
      timeoutMs: slot.isFirst ? WAIT_MS_MAX : timeoutMs,
      resultBytes: results.reduce((sum, entry) => sum + entry.resultBytes, 0),
      mustListProgress: slot.hasProgress,
    };
  }

  #takeOutput(results: Entry[]): Follow[] | undefined {
    if (this.#offsets.size === 0) return undefined;
    // A completion brings the last lines, because the leader cannot ask for them afterwards.
    for (const entry of results) this.#asked.add(entry.key);
    const output = [];
    for (const [key, offset] of this.#offsets) {
      const entry = this.ledger.entries.get(key);
      if (!entry) this.#offsets.delete(key);
      else if (this.#asked.has(key)) output.push({ ...entry.reference, offset });
    }
    this.#asked.clear();
    return output.length > 0 ? output : undefined;
  }

  /** Must follow the offers of the response, whose output it may ask for. */
  onSuccess(time: number, slot: Slot, response: PollResponse, hasChanges: boolean): void {
    let madeProgress = hasChanges || slot.isFirst || this.#failingSince < Infinity;
    [this.#failingSince, this.#hasWarned] = [Infinity, false];
    [this.#denials, this.#deniedSince] = [0, Infinity];
    this.#respondedAt = time;
    if (slot === this.report) {
      madeProgress ||= slot.hasProgress || slot.status !== this.#reportedStatus;
      this.#reportedStatus = slot.status;
      // This report has ended the long poll early, which is no reason to pause.
      if (slot.hasProgress || this.ledger.held.size > 0) this.longPoll.endPause();
      const bringsJobs = response.launches.length + response.started.length > 0;
      if (madeProgress) this.#longPollAt = time + (bringsJobs ? QUIET_MS : 0);
    } else if (this.ledger.held.size > 0) {
      // They begin without a confirmation, so a report follows soon.
      this.postponeLongPoll();
    }
    for (const request of response.follow ?? []) {
      // The leader paces these requests, so they need no pause.
      [this.#longPollAt, madeProgress] = [time, true];
      const key = keyOf(request);
      if (!this.ledger.entries.has(key)) continue;
      this.#offsets.set(key, request.offset);
      this.#asked.add(key);
    }
    this.end(time, slot, madeProgress);
  }

  onFailure(time: number, slot: Slot, cause: string): void {
    this.#failingSince = Math.min(this.#failingSince, time);
    if (time >= this.#failingSince + WARN_AFTER_MS && !this.#hasWarned) {
      this.#hasWarned = true;
      const message = `cannot reach the cluster, and keeps trying: ${cause}`;
      this.orders.push({ type: "warn", topic: "unreachable", message });
    }
    this.end(time, slot, false);
  }

  /** Returns whether the worker can go on. */
  onRejection(time: number, slot: Slot, { status, code, cause }: Rejection): boolean {
    const { renewedAt, workerTimeoutMs } = this.lease;
    const part = status === 413 && this.#reduce(slot);
    if (part) {
      const message = `repeats a poll without the ${part} of its jobs: ${cause}`;
      this.orders.push({ type: "warn", topic: "too_large", message });
      this.end(time, slot, true);
    } else if ([413, 429].includes(status) || status >= 500 || code === "unexpected_response") {
      // A proxy's response says nothing about this worker.
      this.onFailure(time, slot, cause);
    } else if (code === "unknown_server" && slot.sentAt < renewedAt) {
      // It may have been registered since.
      this.end(time, slot, false);
    } else if (code === "unknown_server" && time >= renewedAt + workerTimeoutMs) {
      // Only an offline worker expires, so any other was deleted on purpose.
      this.orders.push({ type: "register", kind: slot.kind });
    } else if ([401, 403].includes(status) && this.#mayRetryDenial(time)) {
      this.onFailure(time, slot, cause);
    } else return false;
    return true;
  }

  #mayRetryDenial(time: number): boolean {
    this.#deniedSince = Math.min(this.#deniedSince, time);
    return ++this.#denials < DENIALS_MIN || time < this.#deniedSince + DENIED_FOR_MS;
  }

  /** Drops a part of a poll that was too large. Returns its name, if there was one. */
  #reduce(slot: Slot): string | undefined {
    if (slot.hasOutput) {
      this.#offsets.clear();
      this.#asked.clear();
      return "output";
    }
    const valued = slot.results.filter(({ completion }) => completion.value !== undefined);
    for (const { completion } of valued) {
      delete completion.value;
      completion.value_error = "the request that reported it was rejected";
    }
    return valued.length > 0 ? "values" : undefined;
  }

  end(time: number, slot: Slot, madeProgress: boolean): void {
    const timeoutMs = this.lease.workerTimeoutMs;
    const hasWaited = timeoutMs > 0 && time - slot.sentAt >= Math.min(PAUSE_MS_MAX, timeoutMs / 6);
    const longerMs = Math.min(Math.max(slot.pauseMs * 2, PAUSE_MS_MIN), PAUSE_MS_MAX);
    slot.state = "idle";
    slot.pauseMs = madeProgress || hasWaited ? 0 : longerMs;
    slot.results = [];
  }
}
