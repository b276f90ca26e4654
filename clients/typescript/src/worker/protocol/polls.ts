// Sends a worker's polls, and keeps its lease.
import { setTimeout as sleep } from "node:timers/promises";
import type { Offer, WorkerSettings } from "../../base/handler-messages";
import { ABORTED, Signal } from "../../base/signal";
import { type ApiRequest, decodeError } from "../../base/thread-messages";
import { now } from "../../base/time";
import { USABLE_SHARE } from "../../cluster/renewals";
import { type ApiResponse, isSuccess, rejection } from "../../http/api-response";
import { Failure, RESPONSE_MS } from "../../http/retries";
import type { Sender } from "../../http/sender";
import { pollBody } from "./bodies";
import { type Completion, inPolls, keyOf, type Ledger, type Reference } from "./ledger";
import type { Follow, Live } from "./live";
import { workerPath, type Warn } from "./registration";

const WAIT_MS_MAX = 10_000;
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 1000;
const WARN_AFTER_MS = 5000;
const EXIT_MARGIN_MS = 1000;
/** A response that brings jobs is soon followed by a report, which gets the same updates as a long poll. */
const QUIET_MS = 5;
const SLOW_REPORT_MS = 250;
/** Another node may accept a key that is being replaced. */
const DENIALS_MAX = 5;

export interface AttemptResult extends Reference {
  state?: string;
  error?: string;
}

export interface PollResponse {
  lease_ms: number;
  server_timeout_ms: number;
  launches: Offer[];
  started: AttemptResult[];
  completed: AttemptResult[];
  no_retry?: AttemptResult[];
  stop: (Reference & { reason: string })[];
  follow?: Follow[];
  traceparents?: Record<string, string>;
  drain?: boolean;
  standby?: boolean;
}

export interface Listener {
  /** Applies a response, except for the attempts given. Returns whether it changed anything. */
  apply(response: PollResponse, forgotten: Set<string>): boolean;
  register(): Promise<unknown>;
  wake(): void;
  warn: Warn;
}

/** One poll in flight. */
interface Slot {
  signal?: Signal;
  pauseMs: number;
}

export class Polls {
  readonly incarnation = Date.now() * 1000 + Math.floor(Math.random() * 1000);
  /** When handlers are told that the lease is ending. */
  usableUntil = Infinity;
  /** If a handler still runs: when the process is asked to exit, and when its kill begins and must be done. */
  exitAt = Infinity;
  killAt = Infinity;
  killedBy = Infinity;
  isDraining = false;
  isBusy = false;
  /** Set if the process ends for an unknown reason, so that its jobs count as lost. */
  hasCrashed = false;
  isOnStandby = false;
  /** That of the cluster whose jobs the worker runs. */
  epoch: number | undefined;
  /** Why the worker cannot go on. */
  error: Error | undefined;
  readonly #longPoll: Slot = { pauseMs: 0 };
  readonly #report: Slot = { pauseMs: 0 };
  #number = 0;
  #longPollAt = -Infinity;
  #renewedAt = -Infinity;
  #workerTimeoutMs = 0;
  #reportedStatus: string;
  #failingSince = Infinity;
  #hasWarned = false;
  #denials = 0;

  constructor(
    private readonly sender: Sender,
    private readonly settings: WorkerSettings,
    readonly workerId: string,
    private readonly ledger: Ledger,
    private readonly live: Live,
    private readonly listener: Listener,
  ) {
    this.#reportedStatus = JSON.stringify(this.#status());
  }

  /** Starts the polls that are due. Returns when to call it again, unless it wakes the worker first. */
  send(): number {
    const mustReport = () =>
      this.ledger.hasReports ||
      this.live.isProgressDue ||
      JSON.stringify(this.#status()) !== this.#reportedStatus;
    if (!this.#report.signal && mustReport()) {
      void this.#poll(this.#report);
      this.#longPollAt = now() + SLOW_REPORT_MS;
    }
    if (!this.#longPoll.signal && now() >= this.#longPollAt) void this.#poll(this.#longPoll);
    return Math.min(this.#longPoll.signal ? Infinity : this.#longPollAt, this.live.progressCheckAt);
  }

  close(): void {
    for (const slot of [this.#longPoll, this.#report]) slot.signal?.abort(ABORTED);
  }

  /** The polls that another process sends for this one, without reading their responses. */
  finalReports(completions: Completion[]): ApiRequest[] {
    return [...inPolls(completions)].flatMap((completed) => {
      const { output } = this.live.takeFields(completed);
      // A rejection of the output must not lose the completions, and repeating them is harmless.
      const variants = output ? [{ output }, {}] : [{}];
      return variants.map((fields) => this.#request({ ...fields, wait_ms: 0 }, completed));
    });
  }

  #request(fields: object, completed: Completion[] | undefined): ApiRequest {
    const { incarnation } = this;
    const own = { incarnation, number: ++this.#number, holds: this.ledger.holds() };
    const body = pollBody({ ...own, ...this.#status(), ...fields }, completed);
    return { method: "POST", path: `${workerPath(this.workerId)}/poll`, body };
  }

  /** Whether the worker takes jobs, and what the cluster must do with them if it is lost. */
  #status(): object {
    // The cluster blames a loss during a drain on the deploy, and would not run those jobs apart.
    const draining = this.isDraining && !this.hasCrashed;
    return {
      draining,
      busy: (!draining && (this.isBusy || this.hasCrashed)) || undefined,
      requeue: this.settings.requeueInterrupted || undefined,
    };
  }

  async #poll(slot: Slot): Promise<void> {
    const signal = (slot.signal = new Signal());
    if (slot.pauseMs) await sleep(slot.pauseMs * (0.5 + Math.random() / 2));
    const [forgotten, began] = [new Set<string>(), now()];
    this.ledger.watchers.add(forgotten);
    let madeProgress = false;
    try {
      madeProgress = await this.#exchange(slot === this.#report, forgotten, signal);
    } catch (error) {
      if (error !== ABORTED) this.error = error as Error;
    }
    this.ledger.watchers.delete(forgotten);
    const hasWaited =
      now() - began >= Math.min(PAUSE_MS_MAX, this.#workerTimeoutMs / 6 || Infinity);
    const longerMs = Math.min(Math.max(slot.pauseMs * 2, PAUSE_MS_MIN), PAUSE_MS_MAX);
    slot.pauseMs = madeProgress || hasWaited ? 0 : longerMs;
    slot.signal = undefined;
    this.listener.wake();
  }

  /** Returns whether it made progress, and throws what ends the worker. */
  async #exchange(isReport: boolean, forgotten: Set<string>, signal: Signal): Promise<boolean> {
    // The worker's jobs belong to this cluster, and not to one that replaces it.
    this.sender.throwIfReplaced(this.epoch);
    const intervalMs = Math.floor(Math.min(this.#workerTimeoutMs / 3, WAIT_MS_MAX));
    const wasFailing = this.#failingSince < Infinity;
    // After a failure, the lease needs a quick renewal.
    const waitMs = isReport || wasFailing ? 0 : intervalMs;
    const status = JSON.stringify(this.#status());
    const canBegin = !this.isDraining && !this.isBusy && now() < this.usableUntil;
    const reports = isReport ? this.ledger.reports(canBegin) : undefined;
    const live = this.live.takeFields(reports?.completed);
    const fields = {
      started: reports?.started,
      no_retry: reports?.no_retry,
      wait_ms: waitMs,
      ...live,
    };
    const request = this.#request(fields, reports?.completed);
    // A report waits for a commit.
    const timeoutMsMax = isReport ? WAIT_MS_MAX : RESPONSE_MS;
    const responseMs = intervalMs ? Math.min(timeoutMsMax, Math.max(intervalMs, 500)) : WAIT_MS_MAX;
    const response = await this.sender.attempt(request, {
      signal,
      responseMs: waitMs + responseMs,
      isLongPoll: waitMs > 0,
    });
    if (response instanceof Failure) return this.#noteFailure(response.message);
    this.epoch = response.epoch;
    if (live.output && [400, 413].includes(response.status)) {
      // The output may be the only cause, so the repeat has the same completions.
      this.live.forgetFollows();
      return true;
    }
    if (!isSuccess(response)) return this.#onRejection(response, reports?.completed ?? []);
    const body = response.body as PollResponse;
    if (!this.#renew(body, response.sentAt)) return false;
    // The response to a long poll can come after that to a later report.
    if (isReport) this.live.acknowledge(live);
    if (body.standby && !this.isOnStandby) {
      this.listener.warn(`waiting until the previous worker ${this.workerId} has drained`);
    }
    this.isOnStandby = body.standby === true;
    const isFirstResponse = !intervalMs;
    const isStatusReport = isReport && status !== this.#reportedStatus;
    if (isStatusReport) this.#reportedStatus = status;
    [this.#failingSince, this.#hasWarned, this.#denials] = [Infinity, false, 0];
    const hasChanges = this.listener.apply(body, forgotten);
    const bringsJobs = body.launches.length + body.started.length > 0;
    const quietUntil = bringsJobs ? now() + QUIET_MS : -Infinity;
    this.#longPollAt = isReport ? quietUntil : Math.max(this.#longPollAt, quietUntil);
    if (body.follow?.length) {
      this.live.follow(body.follow);
      this.#longPollAt = -Infinity;
      return true;
    }
    const isProgressReport = isReport && live.progress !== undefined;
    // This report has ended the long poll early, which is no reason to pause.
    if (isProgressReport) this.#longPoll.pauseMs = 0;
    return hasChanges || isFirstResponse || wasFailing || isStatusReport || isProgressReport;
  }

  /** Returns false if the response is so late, as in a paused process, that no job may start. */
  #renew({ lease_ms: leaseMs, server_timeout_ms }: PollResponse, sentAt: number): boolean {
    const usableUntil = sentAt + leaseMs * USABLE_SHARE;
    if (!(now() < usableUntil)) return false;
    if (sentAt > this.#renewedAt) {
      const marginMs = Math.min(EXIT_MARGIN_MS, leaseMs / 24);
      [this.#renewedAt, this.usableUntil] = [sentAt, usableUntil];
      this.killedBy = sentAt + leaseMs - marginMs;
      this.killAt = this.killedBy - marginMs / 2;
      this.exitAt = this.killedBy - marginMs;
      this.#workerTimeoutMs = server_timeout_ms;
    }
    return true;
  }

  async #onRejection(
    { status, body, sentAt }: ApiResponse,
    completed: Reference[],
  ): Promise<boolean> {
    const error = rejection(status, body);
    if (status === 413 && this.#dropValues(completed, error.message)) return true;
    // A proxy's response says nothing about this worker.
    const isTransient = [413, 429].includes(status) || status >= 500;
    if (isTransient || error.code === "unexpected_response")
      return this.#noteFailure(error.message);
    if (error.code === "unknown_server") {
      // It may have been registered since.
      if (sentAt < this.#renewedAt) return false;
      // Only an offline worker expires, so any other was deleted on purpose.
      if (now() >= this.#renewedAt + this.#workerTimeoutMs) {
        await this.listener.register();
        return false;
      }
    }
    if (status === 400 && completed.filter((it) => this.ledger.dropCost(keyOf(it))).length > 0) {
      this.listener.warn(`reporting results without their costs: ${error.message}`);
      return true;
    }
    if (status === 400 && this.#dropValues(completed, error.message)) return true;
    const isDenial = status === 401 || status === 403;
    if (isDenial && ++this.#denials < DENIALS_MAX) return this.#noteFailure(error.message);
    throw decodeError(error);
  }

  /** No value may keep a result from the cluster. Returns false if these have none. */
  #dropValues(completed: Reference[], cause: string): boolean {
    if (completed.filter((it) => this.ledger.dropValue(keyOf(it))).length === 0) return false;
    this.listener.warn(`reporting results without their values: ${cause}`);
    return true;
  }

  #noteFailure(cause: string): false {
    this.#failingSince = Math.min(this.#failingSince, now());
    if (now() >= this.#failingSince + WARN_AFTER_MS && !this.#hasWarned) {
      this.#hasWarned = true;
      this.listener.warn(
        `worker ${this.workerId} cannot reach the cluster, and keeps trying: ${cause}`,
      );
    }
    return false;
  }
}
