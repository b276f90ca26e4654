// A worker's event loop, on the worker thread: it starts and stops handlers, and drains.
//
// working ──► draining: jobs finish ──► stopping: handlers are told ──► the process exits if one goes on
import { writeSync } from "node:fs";
import type {
  Cause,
  FromHandlers,
  Offer,
  Result,
  Stop,
  ToHandlers,
  WorkerSettings,
} from "../../base/handler-messages";
import { CHILD_WINDOW_MS } from "../../base/handler-messages";
import { forHandler, SharedStopState, STOP_REASONS } from "../../base/handler-messages";
import { ABORTED, Signal } from "../../base/signal";
import { now } from "../../base/time";
import { ENDED_CODES } from "../../quotas/permit-machine";
import { FermataError } from "../../errors";
import type { Sender } from "../../http/sender";
import { SharedDecline } from "../handlers/shared-decline";
import { Admission, BLOCKED_MS } from "./admission";
import type { ForcedExit } from "./forced-exit";
import { keyOf, Ledger, type Reference, type Running } from "./ledger";
import { Live } from "./live";
import { Orphans } from "./orphans";
import { type AttemptResult, type PollResponse, Polls } from "./polls";
import { register, type Warn } from "./registration";
import { completionOf, hasSucceeded, isOwn, requeue, resultAtExit } from "./results";
import { Departure } from "./shutdown";
import { Unsettled } from "./unsettled";
import { Uploads } from "./uploads";

/** How long a worker that has stopped its jobs tries to report them. */
const REPORT_MS = 10_000;
/** How long a process may take to begin its exit. Its event loop may be blocked. */
const HALT_MS = 1000;
/** Leaves an exiting process the time to report an upload that did not finish. */
const EXIT_UPLOAD_MS = 2000;
const SLEEP_MS_MAX = 1000;
/** The longest that results wait to share a report with those of the jobs that have just begun. */
const LINGER_MS = 1;
/** A wrapper such as npm forwards a signal, so that it arrives twice. */
const DEBOUNCE_MS = 200;

export class WorkerLoop {
  readonly #ledger = new Ledger((key) => this.#live.forget(key));
  readonly #admission = new Admission(this.#ledger, () => this.post(["probe", this.id]));
  readonly #unsettled = new Unsettled((call, result, cause) => {
    const end = () => {
      this.#onEnd(call, result, cause);
      this.#wake();
    };
    const atRisk = this.#calls.get(call)?.atRisk;
    if (atRisk?.size && !this.#isExiting) this.#orphans.end(atRisk, end);
    else end();
  });
  readonly #live: Live;
  readonly #orphans: Orphans;
  readonly #uploads: Uploads;
  readonly #stopState: SharedStopState;
  readonly #calls = new Map<number, Running>();
  /** The calls that have a grace period. */
  readonly #told = new Set<Running>();
  readonly #registering = new Signal();
  #polls!: Polls;
  #departure!: Departure;
  #wake = () => {};
  #lastCall = 0;
  /** Until then, results wait for the first turn of the handlers that have just begun. */
  #lingerEnds = -Infinity;
  #drainEnds: number | undefined;
  /** Set once the worker stops its jobs. */
  #reportsEnd: number | undefined;
  /** When the uploads of children are interrupted, like handlers that outlast their grace period. */
  #uploadsEnd = Infinity;
  /** Set once the process is asked to exit. */
  #killAt: number | undefined;
  /** Set if a job ends the process. It has no culprit if that job has ended. */
  #crash: { culprit: [call: number, Result] | undefined } | undefined;
  #isExiting = false;
  #failure: string | undefined;
  #isShuttingDown = false;
  #notRequeued = 0;
  #signals = 0;
  #signalledAt = -Infinity;

  constructor(
    private readonly id: number,
    private readonly sender: Sender,
    private readonly settings: WorkerSettings,
    private readonly forcedExit: ForcedExit,
    memory: SharedArrayBuffer,
    private readonly post: (message: ToHandlers) => void,
    private readonly warn: Warn,
  ) {
    this.#stopState = new SharedStopState(memory);
    this.#orphans = new Orphans(forcedExit.settings.ancestorMark);
    this.#live = new Live(this.#ledger, (call) => post(["logReleased", id, call]));
    this.#uploads = new Uploads(sender, this.#ledger, this.#live, () => this.#wake(), warn);
  }

  receive(message: FromHandlers): void {
    switch (message[0]) {
      case "ended":
        return this.#unsettled.add(message[2], message[3], message[4]);
      case "failed":
        return this.#unsettled.fail(message[2], message[3]);
      case "log":
      case "progress": {
        const running = this.#calls.get(message[2]);
        if (running) this.#live.attach(message[0], running, message[3]);
        if (message[0] === "log") return;
        break;
      }
      case "crashed":
        this.#crash = { culprit: message[2] };
        return;
      case "settled":
        this.#unsettled.settle();
        this.#admission.onResponse(this.#lastCall - message[2]);
        if (message[2] === this.#lastCall) this.#lingerEnds = -Infinity;
        break;
      case "decline":
        this.#onDecline(message[2], new SharedDecline(message[3]));
        break;
      case "drain":
        this.#shutDown();
        break;
      case "signal":
        this.#onSignal();
    }
    this.#wake();
  }

  /** `exit` is aborted when the process exits. No handler runs from then on. */
  async run(exit: Signal): Promise<void> {
    exit.onAbort(() => this.#onExit());
    const define = (workerId = this.settings.workerId) =>
      register(
        (request) => this.sender.insist(request, { signal: this.#registering }),
        { ...this.settings, workerId },
        this.warn,
      );
    const workerId = await define().catch((error) => {
      if (error !== ABORTED) throw error;
    });
    if (!workerId) return;
    const { sender, settings } = this;
    const polls = (this.#polls = new Polls(sender, settings, workerId, this.#ledger, this.#live, {
      apply: (response, forgotten) => this.#apply(response, forgotten),
      register: () => define(workerId),
      wake: () => this.#wake(),
      warn: this.warn,
    }));
    this.#departure = new Departure(sender, polls, this.#ledger, this.#live);
    await this.#work().finally(() => {
      polls.close();
      this.#stopUploads();
      // A later exit listener must not wait for a declined retry that nobody sends.
      if (this.#isExiting) this.#stopState.setUsableUntil(-Infinity);
    });
    if (polls.error) throw polls.error;
    if (!polls.isOnStandby) await this.#departure.leave(this.warn);
    const unreported = this.#ledger.ended.size;
    if (this.#failure || this.#notRequeued || unreported) {
      const counts = `jobs stopped and not requeued: ${this.#notRequeued}, results not reported: ${unreported}`;
      throw new FermataError(`${this.#failure ?? "the drain was incomplete"}; ${counts}`);
    }
  }

  async #work(): Promise<void> {
    for (const [ledger, polls] = [this.#ledger, this.#polls]; ;) {
      if (polls.error) {
        this.#stop(polls.error.message);
        for (const key of ledger.declining.keys()) ledger.endDecline(key, false);
      }
      let nextAt = Math.min(this.#enforceDeadlines(), ledger.releaseWithheld(now()));
      nextAt = Math.min(nextAt, this.#admission.update(this.#told.size > 0));
      [polls.isDraining, polls.isBusy] = [this.#drainEnds !== undefined, this.#admission.isBusy];
      const givesUp = polls.error ?? now() >= (this.#reportsEnd ?? Infinity);
      if (polls.isDraining && (ledger.isEmpty || (givesUp && ledger.running.size === 0))) return;
      if (now() < this.#lingerEnds) nextAt = Math.min(nextAt, this.#lingerEnds);
      else if (!polls.error) nextAt = Math.min(nextAt, polls.send());
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        timer = setTimeout(resolve, Math.max(1, nextAt - now()));
      });
      clearTimeout(timer);
    }
  }

  #drain(): void {
    this.#drainEnds ??= now() + this.settings.drainTimeoutMs;
    this.#ledger.dropOffers();
    this.#registering.abort(ABORTED);
  }

  /** Drains because the process is to end. Its children may have got the same signal. */
  #shutDown(): void {
    this.#isShuttingDown = true;
    this.#drain();
    for (const key of this.#ledger.withheld.keys()) this.#interrupt(key);
    this.#ledger.withheld.clear();
  }

  #stop(why: string): void {
    this.#drain();
    if (this.#reportsEnd !== undefined) return;
    if (this.#calls.size > 0) this.warn(`telling ${this.#calls.size} jobs to stop: ${why}`);
    this.#reportsEnd = now() + this.settings.graceMs + REPORT_MS;
    this.#uploadsEnd = Math.min(this.#uploadsEnd, now() + this.settings.graceMs);
    for (const running of this.#calls.values()) this.#tell(running, "shutdown");
  }

  #onSignal(): void {
    if (now() < this.#signalledAt + DEBOUNCE_MS) return;
    this.#signalledAt = now();
    if (++this.#signals === 1) {
      const jobs = this.#calls.size;
      if (jobs > 0) this.warn(`draining; signal again to stop the running jobs (${jobs})`);
      this.#shutDown();
    } else if (this.#signals === 2) {
      this.#stop("a second signal; signal again to exit at once");
    } else {
      this.#reportsEnd = this.#uploadsEnd = now();
      for (const running of this.#told) running.graceEnds = now();
    }
  }

  #onExit(): void {
    this.#isExiting = true;
    this.#uploadsEnd = Math.min(this.#uploadsEnd, now() + EXIT_UPLOAD_MS);
    this.#drain();
    this.#unsettled.settle();
    if (this.#calls.size > 0) {
      this.forcedExit.endDescendants(this.#polls.killedBy);
      // Their pending I/O goes on while the process waits for reports and releases.
      const kill = () => this.forcedExit.kill(this.#polls.killedBy);
      setTimeout(kill, Math.max(0, Math.min(this.#polls.killAt - now(), REPORT_MS)));
      if (now() >= this.#polls.exitAt) this.#polls.error = new FermataError(STOP_REASONS.lease);
    }
    if (this.#crash?.culprit) this.#onEnd(...this.#crash.culprit, undefined);
    // An application may exit from a signal listener of its own.
    const hasCause = this.#crash || this.#isShuttingDown || this.#killAt !== undefined;
    for (const running of this.#calls.values()) {
      if (hasCause || running.stop) {
        this.#onEnd(running.call, resultAtExit(running), running.stop ?? "shutdown");
      } else {
        // Any of them may be the cause. They count as lost, so the cluster runs them again apart.
        this.#polls.hasCrashed = true;
        this.#remove(running);
        this.#ledger.abandon(running);
      }
    }
    this.#ledger.withheld.clear();
    this.#wake();
  }

  #killAndReport(): void {
    this.#killAt = Infinity;
    this.#stopUploads();
    void this.#departure.kill(this.forcedExit, this.settings.requeueInterrupted);
  }

  /** Returns the next one. */
  #enforceDeadlines(): number {
    const { usableUntil, exitAt, killAt, killedBy } = this.#polls;
    // Read once, or a deadline that passes during this call would be neither due nor awaited.
    const time = now();
    const jobs = (calls: Iterable<Running>) => [...calls].map(({ job }) => job).join(", ");
    if (this.#calls.size > 0 && time >= exitAt) {
      this.#halt(`${STOP_REASONS.lease}, and these jobs still run: ${jobs(this.#calls.values())}`);
    }
    if (this.#calls.size > 0 && time >= killAt) this.forcedExit.kill(killedBy);
    if (this.#calls.size > 0 && time >= (this.#killAt ?? Infinity)) this.#killAndReport();
    // No grace applies, because a handler may go on if the lease is renewed after all.
    if (time >= usableUntil) this.#calls.forEach((running) => this.#notify(running, "lease"));
    if (time >= (this.#drainEnds ?? Infinity)) this.#stop("the drain timeout has expired");
    if (time >= this.#uploadsEnd) this.#stopUploads();
    const overdue = [...this.#told].filter((running) => time >= running.graceEnds!);
    if (overdue.length > 0) {
      const why = `these jobs did not stop within the grace period: ${jobs(overdue)}`;
      if (!this.#failure) this.warn(`${why}; draining`);
      this.#failure ??= why;
      this.#drain();
      // Only the end of the process stops a function, so that waits for the other jobs if they can finish.
      const isBlocked = this.#admission.blockedMs >= Math.max(this.settings.graceMs, BLOCKED_MS);
      const areOthersDone =
        overdue.length === this.#calls.size && this.#ledger.uploading.size === 0;
      if (isBlocked || areOthersDone) this.#halt(why);
    }
    const times = [
      usableUntil,
      exitAt,
      killAt,
      this.#killAt ?? 0,
      this.#drainEnds ?? 0,
      this.#uploadsEnd,
    ];
    for (const running of this.#told) times.push(running.graceEnds!);
    const soonest = (next: number, due: number) => (due > time ? Math.min(next, due) : next);
    return times.reduce(soonest, time + SLEEP_MS_MAX);
  }

  #halt(why: string): void {
    if (this.#killAt !== undefined) return;
    this.#killAt = now() + HALT_MS;
    this.post(["halt", this.id]);
    try {
      // The logger is on the application's thread, which may be blocked.
      writeSync(2, `fermata: exiting, because ${why}\n`);
    } catch {
      // The exit must not depend on stderr.
    }
  }

  #notify(running: Running, stop: Stop): void {
    if (running.stop) return;
    running.stop = stop;
    running.atRisk = this.#orphans.atRisk();
    this.#stopState.setStop(running.call, stop);
    this.post(["stop", this.id, running.call, stop]);
  }

  #tell(running: Running, stop: Stop): boolean {
    const isNew = !this.#told.has(running);
    running.graceEnds ??= now() + this.settings.graceMs;
    this.#told.add(running);
    this.#notify(running, stop);
    return isNew;
  }

  #apply(response: PollResponse, forgotten: Set<string>): boolean {
    this.#stopState.setUsableUntil(this.#polls.usableUntil);
    const traces = new Map(Object.entries(response.traceparents ?? {}));
    const earlierCall = this.#lastCall;
    const changes = [
      ...response.completed.map((result) => this.#onCompleted(result)),
      ...(response.no_retry ?? []).map((result) => this.#onDeclineResult(result)),
      ...response.started.map((result) => this.#onConfirmed(result, traces.get(result.job))),
      ...response.stop.map((order) => !forgotten.has(keyOf(order)) && this.#onStopOrder(order)),
    ];
    if (response.drain) this.#drain();
    for (const offer of response.launches) {
      if (this.#drainEnds !== undefined) break;
      if (!this.settings.events.includes(offer.event!)) {
        // Only a drain returns an offer without a failure or a timeout.
        this.#failure = `job ${offer.job} is of an event without a handler; check the worker's filter`;
        this.#drain();
      } else if (!forgotten.has(keyOf(offer))) this.#onOffer(offer, traces.get(offer.job));
    }
    if (this.#lastCall > earlierCall && this.#ledger.ended.size > 0) {
      // Short jobs would otherwise split into two groups for good, each with a commit of its own.
      this.#lingerEnds = now() + LINGER_MS;
      this.post(["probe", this.id]);
    }
    // The cluster holds a long poll back while it has only the same offers.
    return changes.includes(true) || response.launches.length > 0;
  }

  #onCompleted({ error, ...result }: AttemptResult): boolean {
    if (error === "invalid_request") {
      // The attempt stays listed, or the cluster might offer it as confirmed again.
      const part = this.#ledger.simplify(keyOf(result));
      if (!part) return false;
      this.warn(
        `the cluster rejected the result of job ${result.job}; reporting it without its ${part}`,
      );
    } else if (!error || error === "not_active" || ENDED_CODES.includes(error)) {
      // A repeated completion is stale if the first one has requeued the job.
      const hasEnded = error !== "stale_attempt" && ["complete", "aborted"].includes(result.state!);
      if (hasEnded && this.#ledger.awaitsRequeue(keyOf(result))) this.#noteNotRequeued();
      this.#ledger.forget(keyOf(result));
    } else return false;
    return true;
  }

  #onOffer(offer: Offer, traceparent: string | undefined): void {
    if (!offer.confirmed || !this.#ledger.canBegin(offer)) return this.#ledger.addOffer(offer);
    // It replaces an ordinary offer of the same attempt.
    this.#ledger.takeOffer(keyOf(offer));
    this.#admission.onTaken();
    this.#begin(offer, traceparent);
  }

  #onConfirmed(result: AttemptResult, traceparent: string | undefined): boolean {
    const { error, state } = result;
    if (error && ENDED_CODES.includes(error)) {
      this.#ledger.forget(keyOf(result));
      return true;
    }
    const offer = !error && state === "active" && this.#ledger.takeOffer(keyOf(result));
    if (offer) this.#begin(offer, traceparent);
    return Boolean(offer);
  }

  #begin(offer: Offer, traceparent: string | undefined): void {
    const { job, attempt } = offer;
    const running = { job, attempt, call: ++this.#lastCall };
    this.#ledger.running.set(job, running);
    this.#calls.set(running.call, running);
    if (this.#isExiting) return this.#onEnd(running.call, { code: 0 }, "shutdown");
    if (this.#reportsEnd !== undefined) this.#tell(running, "shutdown");
    this.post(["run", this.id, running.call, forHandler(offer), traceparent]);
  }

  #onStopOrder(order: Reference & { reason: string }): boolean {
    const stop = order.reason in STOP_REASONS ? (order.reason as Stop) : "cancelled";
    const isStale = stop === "stale";
    const running = this.#ledger.runningOf(order);
    if (running) {
      running.isStale ||= isStale;
      return this.#tell(running, stop);
    }
    // After a time limit the children still start, because the handler has finished.
    if (!isStale) return stop === "cancelled" && this.#uploads.stop(keyOf(order), stop);
    // Only the completion's result says whether the job was requeued.
    if (this.#ledger.awaitsRequeue(keyOf(order))) return false;
    this.#ledger.forget(keyOf(order));
    return true;
  }

  #onDecline(call: number, decline: SharedDecline): void {
    const running = this.#calls.get(call);
    if (!running) return decline.setResult(false);
    running.declinesRetry = true;
    this.#ledger.declining.set(keyOf(running), [running, decline]);
    // The blocked handler keeps the event loop from the turn that results wait for.
    this.#lingerEnds = -Infinity;
  }

  #onDeclineResult({ error, ...result }: AttemptResult): boolean {
    const key = keyOf(result);
    if ((error && !ENDED_CODES.includes(error)) || !this.#ledger.declining.has(key)) return false;
    if (error) this.#onStopOrder({ ...result, reason: "stale" });
    return this.#ledger.endDecline(key, !error);
  }

  #onEnd(call: number, result: Result, cause: Cause | undefined): void {
    const running = this.#calls.get(call);
    if (!running) return;
    this.#remove(running);
    const interruptedBy = cause === "child" ? undefined : cause;
    const key = keyOf(running);
    const completion = completionOf(running, result, interruptedBy);
    if (completion.finished && running.stop) {
      const outcome = running.isStale ? "too late to count" : "and is reported as finished";
      const why = STOP_REASONS[running.stop];
      this.warn(`job ${running.job} returned without noticing its stop, ${outcome}: ${why}`);
    }
    this.#live.finish(completion);
    this.#ledger.ended.set(key, completion);
    if (running.isStale) this.#ledger.forget(key);
    else if (interruptedBy && isOwn(interruptedBy)) this.#interrupt(key);
    else if (cause === "child" && (!running.stop || isOwn(running.stop))) {
      if (this.#isShuttingDown) this.#interrupt(key);
      else this.#ledger.withheld.set(key, now() + CHILD_WINDOW_MS);
    } else if (result.spawned && hasSucceeded(completion))
      void this.#uploads.send(completion, result.spawned, this.#polls.epoch);
  }

  #stopUploads(): void {
    for (const key of this.#ledger.uploading.keys()) {
      this.#uploads.stop(key, "shutdown");
      this.#interrupt(key);
    }
  }

  #remove(running: Running): void {
    this.#calls.delete(running.call);
    this.#told.delete(running);
    this.#ledger.running.delete(running.job);
    this.#ledger.endDecline(keyOf(running), false);
  }

  #interrupt(key: string): void {
    if (this.settings.requeueInterrupted) requeue(this.#ledger.ended.get(key)!);
    else this.#noteNotRequeued();
  }

  #noteNotRequeued(): void {
    // What an earlier outage has interrupted says nothing about the drain.
    if (this.#drainEnds !== undefined) this.#notRequeued++;
  }
}
