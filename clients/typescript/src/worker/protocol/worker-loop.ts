// Drives a worker's state machine on the worker thread: feeds it events, and performs its orders.
import { writeSync } from "node:fs";
import type { Cause, FromHandlers, Offer, Result, Stop } from "../../base/handler-messages";
import { forHandler, SharedStopState, STOP_REASONS } from "../../base/handler-messages";
import type { WorkerSettings } from "../../base/handler-messages";
import { ABORTED, Signal } from "../../base/signal";
import type { Call, Connection, FromWorker } from "../../base/thread-messages";
import { decodeError } from "../../base/thread-messages";
import { now } from "../../base/time";
import { FermataError, messageOf } from "../../errors";
import { isSuccess, rejection } from "../../http/api-response";
import { Failure } from "../../http/retries";
import type { Sender } from "../../http/sender";
import type { Parents } from "../handlers/descendants";
import { SharedDecline } from "../handlers/shared-decline";
import { Admission } from "./admission";
import { type Identity, pollRequest, variableBytes } from "./bodies";
import type { PollResponse, Reference } from "./events";
import { ForcedExit } from "./forced-exit";
import { Live } from "./live";
import { Machine, REPORT_MS } from "./machine";
import type { Finish, Key, Order, Poll, PollKind } from "./orders";
import { Orphans } from "./orphans";
import { register, type Warn } from "./registration";
import { completionOf, resultAtExit } from "./results";
import { lastReports, leaveRequest, sendBriefly } from "./shutdown";
import { Unsettled } from "./unsettled";
import { upload } from "./uploads";

/** How long a process may take to begin its exit. Its event loop may be blocked. */
const HALT_MS = 1000;
/** Leaves an exiting process the time to report an upload that did not finish. */
const EXIT_UPLOAD_MS = 2000;
const SLEEP_MS_MAX = 1000;
const LINGER_MS = 1;
/** A wrapper such as npm forwards a signal, so that it arrives twice. */
const DEBOUNCE_MS = 200;

/** A call of a handler. The application's thread knows it by its number. */
interface Running extends Reference {
  key: Key;
  call: number;
  /** The first that it was told. */
  stop?: Stop;
  /** The processes that its stop may leave without a parent. */
  atRisk?: Parents;
  decline?: SharedDecline;
}

export class WorkerLoop {
  readonly #id: number;
  readonly #settings: WorkerSettings;
  readonly #machine: Machine;
  readonly #admission: Admission;
  readonly #forcedExit: ForcedExit;
  readonly #orphans: Orphans;
  readonly #stopState: SharedStopState;
  readonly #live = new Live((call) => this.post(["logReleased", this.#id, call]));
  readonly #unsettled = new Unsettled((call, result, cause) => this.#onReturn(call, result, cause));
  readonly #warn: Warn = (message) => this.post(["warning", this.#id, message]);
  readonly #calls = new Map<number, Running>();
  readonly #running = new Map<Key, Running>();
  /** Of the attempts that have ended, until their upload has. */
  readonly #children = new Map<Key, string[]>();
  /** The polls by their kind, and the uploads by their attempt. */
  readonly #requests = new Map<string, Signal>();
  readonly #registering = new Signal();
  #identity!: Identity;
  /** That of the cluster whose jobs the worker runs. */
  #epoch: number | undefined;
  #wake = () => {};
  #lastCall = 0;
  #finish: Finish | undefined;
  /** Why no further poll can succeed. */
  #error: Error | undefined;
  /** When the process is killed, unless it has begun the exit that it was asked for. */
  #haltEnds = Infinity;
  /** Set if a job ends the process. It has no culprit if that job has ended. */
  #crash: { culprit: [call: number, Result] | undefined } | undefined;
  #isShuttingDown = false;
  #isExiting = false;
  #signals = 0;
  #signalledAt = -Infinity;

  constructor(
    [, id, , settings, processSettings, memory]: Extract<Call, { 0: "work" }>,
    private readonly sender: Sender,
    connection: Connection,
    private readonly post: (message: FromWorker) => void,
  ) {
    const { events, graceMs, drainTimeoutMs, requeueInterrupted: requeue } = settings;
    const fixed = { lingerMs: LINGER_MS, canKill: false };
    [this.#id, this.#settings] = [id, settings];
    this.#machine = new Machine({
      events: new Set(events),
      graceMs,
      drainTimeoutMs,
      requeue,
      ...fixed,
    });
    this.#admission = new Admission(this.#machine, () => post(["probe", id]));
    this.#forcedExit = new ForcedExit(processSettings, connection);
    this.#orphans = new Orphans(processSettings.ancestorMark);
    this.#stopState = new SharedStopState(memory);
  }

  receive(message: FromHandlers): void {
    switch (message[0]) {
      case "ended":
        this.#admission.noteResult(now());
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
        this.#admission.onResponse(now(), this.#lastCall - message[2]);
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
    this.#afterEvent();
  }

  /** `exit` is aborted when the process exits. No handler runs from then on. */
  async run(exit: Signal): Promise<void> {
    exit.onAbort(() => this.#onExit());
    try {
      const workerId = await register(this.sender, this.#settings, this.#registering, this.#warn);
      const incarnation = Date.now() * 1000 + Math.floor(Math.random() * 1000);
      this.#identity = { workerId, incarnation };
    } catch (error) {
      if (error === ABORTED) return;
      throw error;
    }
    const end = await this.#work().finally(() => {
      for (const signal of this.#requests.values()) signal.abort(ABORTED);
      // A later exit listener must not wait for a declined retry that nobody sends.
      if (this.#isExiting) this.#stopState.setUsableUntil(-Infinity);
    });
    if (!end) return this.#killAndReport();
    if (this.#error) throw this.#error;
    if (end.outcome === "leave") {
      await sendBriefly(this.sender, [leaveRequest(this.#identity, end.holds)]).catch((error) =>
        this.#warn(`${this.#name} failed to leave the cluster: ${messageOf(error)}`),
      );
    }
    if (end.failure || end.notRequeued || end.unreported) {
      const counts = `jobs stopped and not requeued: ${end.notRequeued}, results not reported: ${end.unreported}`;
      throw new FermataError(`${end.failure ?? "the drain was incomplete"}; ${counts}`);
    }
  }

  get #name(): string {
    return `worker ${this.#identity.workerId}`;
  }

  /** Returns nothing if the process must be killed. */
  async #work(): Promise<Finish | undefined> {
    for (const [machine, live] = [this.#machine, this.#live]; ;) {
      // Read once, or a deadline that passes meanwhile would be neither due nor awaited.
      const time = now();
      const exitAt = this.#calls.size > 0 ? this.#exitBeforeLeaseEnds(time) : Infinity;
      if (this.#calls.size > 0 && time >= this.#haltEnds) return undefined;
      if (live.hasNewProgress) machine.onProgress();
      const roomAt = this.#admission.update(time);
      machine.tick(time, 0.5 + Math.random() / 2);
      const { promise: woken, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      this.#perform();
      if (this.#finish) return this.#finish;
      const haltEnds = this.#calls.size > 0 ? this.#haltEnds : Infinity;
      const nextAt = Math.min(machine.wakeAt, roomAt, live.progressCheckAt, exitAt, haltEnds);
      const timer = setTimeout(resolve, Math.max(1, Math.min(nextAt - now(), SLEEP_MS_MAX)));
      await woken;
      clearTimeout(timer);
    }
  }

  /** Performs the orders at once, so that a handler learns of a stop before the next event. */
  #afterEvent(): void {
    if (this.#machine.phase !== "working") this.#registering.abort(ABORTED);
    this.#perform();
    this.#wake();
  }

  #perform(): void {
    const { orders } = this.#machine;
    // This includes those that are added meanwhile.
    for (const order of orders) this.#performOne(order);
    orders.length = 0;
  }

  #performOne(order: Order): void {
    switch (order.type) {
      case "start":
        return this.#begin(order.key, order.offer, order.traceparent);
      case "forget":
        this.#endUpload(order.key);
        return this.#live.forget(order.key);
      case "poll":
        return this.#request(order.kind, (signal) => this.#poll(order, signal));
      case "register":
        return this.#request(order.kind, (signal) => this.#registerAgain(order.kind, signal));
      case "stop":
        return this.#tell(this.#running.get(order.key), order.reason);
      case "decline_result":
        return this.#running.get(order.key)?.decline?.setResult(order.isStored);
      case "upload":
        return this.#request(order.key, (signal) => this.#upload(order.key, signal));
      case "fail_upload":
        this.#endUpload(order.key);
        order.completion.description = order.cause;
        return this.#live.finish(order.completion);
      case "warn": {
        const lacksSubject = ["unreachable", "standby", "too_large"].includes(order.topic);
        return this.#warn(lacksSubject ? `${this.#name} ${order.message}` : order.message);
      }
      case "exit":
        // At the end of the lease, the kill has come first.
        return this.#halt(order.why);
      case "finish":
        this.#finish = order;
    }
  }

  // Requests

  /** An error of `send` ends the worker. */
  #request(name: string, send: (signal: Signal) => Promise<void>): void {
    const signal = new Signal();
    this.#requests.set(name, signal);
    send(signal).catch((error: Error) => {
      if (signal.reason) return;
      this.#onFatal(error);
      this.#afterEvent();
    });
  }

  #onFatal(error: Error): void {
    this.#error = error;
    this.#machine.onFatal(now(), error.message);
  }

  async #poll(poll: Poll, signal: Signal): Promise<void> {
    const [machine, kind, body] = [this.#machine, poll.kind, this.#live.complete(poll)];
    // The worker's jobs belong to this cluster, and not to one that replaces it.
    this.sender.throwIfReplaced(this.#epoch);
    const response = await this.sender.attempt(pollRequest(this.#identity, body), {
      signal,
      responseMs: body.wait_ms + poll.timeoutMs,
      isLongPoll: body.wait_ms > 0,
    });
    signal.throwIfAborted();
    if (response instanceof Failure) {
      machine.onFailed(now(), kind, response.message);
      return this.#afterEvent();
    }
    const { status } = response;
    this.#epoch = response.epoch;
    if (isSuccess(response)) {
      machine.onResponse(now(), kind, response.body as PollResponse);
      this.#stopState.setUsableUntil(machine.lease.usableUntil);
      // The response to a long poll can come after that to a later report.
      if (kind === "report") this.#live.acknowledge(body);
    } else {
      const error = rejection(status, response.body);
      const goesOn = machine.onRejected(now(), kind, {
        status,
        code: error.code,
        cause: error.message,
      });
      if (!goesOn) this.#error = decodeError(error);
    }
    this.#afterEvent();
  }

  async #registerAgain(kind: PollKind, signal: Signal): Promise<void> {
    const { workerId } = this.#identity;
    await register(this.sender, { ...this.#settings, workerId }, signal, this.#warn);
    this.#machine.onRegistered(now(), kind);
    this.#afterEvent();
  }

  async #upload(key: Key, signal: Signal): Promise<void> {
    const { reference } = this.#machine.ledger.entries.get(key)!;
    const options = { signal, epoch: this.#epoch };
    const sent = upload(this.sender, reference, this.#children.get(key)!, options);
    const cause = await sent.then(() => undefined, messageOf);
    if (signal.reason) return;
    if (cause !== undefined) this.#warn(`job ${reference.job} failed: cannot spawn: ${cause}`);
    this.#endUpload(key);
    this.#machine.onUploaded(key, cause);
    this.#afterEvent();
  }

  #endUpload(key: Key): void {
    if (!this.#children.delete(key)) return;
    this.#requests.get(key)?.abort(ABORTED);
    this.#requests.delete(key);
  }

  // Handlers

  #begin(key: Key, offer: Offer, traceparent: string | undefined): void {
    const running = { job: offer.job, attempt: offer.attempt, key, call: ++this.#lastCall };
    this.#calls.set(running.call, running);
    this.#running.set(key, running);
    if (this.#isExiting) return this.#onEnd(running.call, { code: 0 }, "shutdown");
    this.#admission.noteStart(offer.confirmed === true);
    this.post(["run", this.#id, running.call, forHandler(offer), traceparent]);
  }

  #tell(running: Running | undefined, stop: Stop): void {
    if (!running || running.stop) return;
    running.stop = stop;
    running.atRisk = this.#orphans.atRisk();
    this.#stopState.setStop(running.call, stop);
    this.post(["stop", this.#id, running.call, stop]);
  }

  #onDecline(call: number, decline: SharedDecline): void {
    const running = this.#calls.get(call);
    if (!running) return decline.setResult(false);
    running.decline = decline;
    this.#machine.onDeclined(running.key);
  }

  #onReturn(call: number, result: Result, cause: Cause | undefined): void {
    const end = () => {
      this.#onEnd(call, result, cause);
      this.#afterEvent();
    };
    const atRisk = this.#calls.get(call)?.atRisk;
    if (atRisk?.size && !this.#isExiting) this.#orphans.end(atRisk, end);
    else end();
  }

  #onEnd(call: number, result: Result, cause: Cause | undefined): void {
    // An exit reports its handlers before they return.
    const running = this.#calls.get(call);
    if (!running) return;
    this.#remove(running);
    const { key, stop } = running;
    const interruptedBy = cause === "child" ? undefined : cause;
    const completion = completionOf(running, result, interruptedBy);
    if (completion.finished && stop) {
      const isStale = this.#machine.ledger.running.get(key)!.stops!.includes("stale");
      const outcome = isStale ? "too late to count" : "and is reported as finished";
      const why = STOP_REASONS[stop];
      this.#warn(`job ${running.job} returned without noticing its stop, ${outcome}: ${why}`);
    }
    if (completion.children !== undefined) this.#children.set(key, result.spawned!);
    this.#live.finish(completion);
    this.#machine.onEnded(now(), key, {
      completion,
      resultBytes: variableBytes(completion),
      isInterrupted: interruptedBy !== undefined,
      isPermanent: result.isPermanent,
      isUncalled: result.isUncalled,
      suspectsChild: cause === "child",
    });
  }

  #remove({ call, key }: Running): void {
    this.#calls.delete(call);
    this.#running.delete(key);
  }

  // The end of the process

  #shutDown(): void {
    this.#isShuttingDown = true;
    this.#machine.onShutDown(now());
  }

  #onSignal(): void {
    if (now() < this.#signalledAt + DEBOUNCE_MS) return;
    this.#signalledAt = now();
    if (++this.#signals === 1) {
      const jobs = this.#calls.size;
      if (jobs > 0) this.#warn(`draining; signal again to stop the running jobs (${jobs})`);
      this.#shutDown();
    } else if (this.#signals === 2) {
      this.#machine.onStop(now(), "a second signal; signal again to exit at once");
    } else this.#machine.onStop(now(), "a third signal", 0, 0);
  }

  /** An exit and a kill take time, so they begin before the machine's deadline. */
  get #leaseDeadlines() {
    const { exitAt, marginMs } = this.#machine.lease;
    return { haltAt: exitAt - marginMs, killAt: exitAt - marginMs / 2, killedBy: exitAt };
  }

  /** Returns when its next step is due. */
  #exitBeforeLeaseEnds(time: number): number {
    const { haltAt, killAt, killedBy } = this.#leaseDeadlines;
    if (time < haltAt) return haltAt;
    const jobs = Array.from(this.#calls.values(), ({ job }) => job).join(", ");
    this.#halt(`${STOP_REASONS.lease}, and these jobs still run: ${jobs}`);
    if (time < killAt) return killAt;
    this.#forcedExit.kill(killedBy);
    return Infinity;
  }

  /** Asks the application's thread to exit. */
  #halt(why: string): void {
    if (this.#haltEnds < Infinity) return;
    this.#haltEnds = now() + HALT_MS;
    this.post(["halt", this.#id]);
    try {
      // The logger is on the application's thread, which may be blocked.
      writeSync(2, `fermata: exiting, because ${why}\n`);
    } catch {
      // The exit must not depend on stderr.
    }
  }

  #killWithin(ms: number): void {
    const kill = () => this.#forcedExit.kill(this.#leaseDeadlines.killedBy);
    setTimeout(kill, Math.max(0, Math.min(this.#leaseDeadlines.killAt - now(), ms)));
  }

  #endAtExit({ call, stop, decline }: Running): void {
    this.#onEnd(call, resultAtExit(stop !== undefined, decline !== undefined), stop ?? "shutdown");
  }

  #onExit(): void {
    const [machine, { haltAt, killedBy }] = [this.#machine, this.#leaseDeadlines];
    this.#isExiting = true;
    machine.onDrain(now());
    this.#unsettled.settle();
    const isLeaseOver = this.#calls.size > 0 && now() >= haltAt;
    if (this.#calls.size > 0) {
      this.#forcedExit.endDescendants(killedBy);
      // Their pending I/O goes on while the process waits for reports and releases.
      this.#killWithin(REPORT_MS);
    }
    if (this.#crash?.culprit) this.#onEnd(...this.#crash.culprit, undefined);
    // An application may exit from a signal listener of its own.
    const hasCause = this.#crash || this.#isShuttingDown || this.#haltEnds < Infinity;
    for (const running of this.#calls.values()) {
      if (hasCause || running.stop) this.#endAtExit(running);
      else {
        this.#remove(running);
        machine.onAbandoned(now(), running.key);
      }
    }
    machine.onStop(now(), "the process is exiting", EXIT_UPLOAD_MS);
    if (isLeaseOver) this.#onFatal(new FermataError(STOP_REASONS.lease));
    this.#afterEvent();
  }

  async #killAndReport(): Promise<never> {
    const [machine, exit, { killedBy }] = [this.#machine, this.#forcedExit, this.#leaseDeadlines];
    this.#killWithin(REPORT_MS);
    for (const running of this.#calls.values()) {
      // An unreported job counts as lost, so one that is over its time limit would overrun again.
      if (exit.canReportAfterwards || running.stop === "time_limit") this.#endAtExit(running);
    }
    const poll = machine.lastPoll(now());
    this.#perform();
    const reports = lastReports(this.#identity, this.#live, poll);
    if (exit.canReportAfterwards) {
      const leave = leaveRequest(this.#identity, machine.ledger.begun());
      await exit.killAndReport([...reports, leave], killedBy);
    } else {
      // The handlers go on until the cluster has responded. The kill follows any outcome.
      await sendBriefly(this.sender, reports).catch(() => {});
      exit.kill(killedBy);
    }
    throw new FermataError("the worker's process is exiting");
  }
}
