// Runs handlers on the application's thread. The worker thread polls, so none can delay the lease.
import { AsyncResource } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { inspect, types } from "node:util";
import { MessageChannel } from "node:worker_threads";
import {
  type Cause,
  type FromHandlers,
  type Offer,
  type Result,
  SharedStopState,
  type Stop,
  STOP_REASONS,
  type WorkerSettings,
} from "../base/handler-messages";
import { pick } from "../base/json";
import { checkNoOptions } from "../base/options";
import { disableSampleWorker } from "../base/routing";
import { decodeError, jobPath } from "../base/thread-messages";
import { now } from "../base/time";
import type { Session } from "../cluster/session";
import { flush, post, type Reply, workerSource } from "../cluster/thread";
import { Attempt, attemptStorage } from "../context/attempt";
import { JobLender } from "../context/lending";
import { ApiError, FermataError, guarded, JobStopped, shown, Unavailable } from "../errors";
import { jobStorage } from "../jobs/current-job";
import { type AnyValue, Job } from "../jobs/job";
import { RunningJob } from "../jobs/running-job";
import { readSteps } from "../jobs/steps";
import type { TaskRegistry } from "../tasks/registry";
import { ChildProcesses, isChildError } from "./handlers/child-processes";
import { describe } from "./handlers/errors";
import { Logs } from "./handlers/logs";
import { SharedDecline } from "./handlers/shared-decline";
import { SharedProgress } from "./handlers/shared-progress";
import { WaitingHandlers } from "./handlers/stall";
import { monitorStrayErrors } from "./handlers/stray-errors";
import { encodeValue } from "./handlers/values";
import { IdleWatch } from "./idle";
import { checkWorker, type WorkerOptions } from "./options";
import { listenToProcess } from "./signals";
import type { Workload } from "./workload";

/** Once `runUntilIdle` has failed, a handler may be waiting for something that never comes. */
const IDLE_DRAIN_MS = 1000;
/** How often a handler that waits for its declined retry to be stored looks at the lease. */
const LEASE_CHECK_MS = 50;

interface Call {
  attempt: Attempt;
  job: RunningJob;
  /** The description of its first error that nothing has caught. */
  strayError?: string;
  isStrayErrorPermanent?: boolean;
}

/** Runs a function for each job of its events. */
export class Worker {
  readonly #session: Session;
  readonly #registry: TaskRegistry;
  readonly #workload: Workload;
  readonly #settings: WorkerSettings;
  readonly #stopState = new SharedStopState();
  readonly #childProcesses = new ChildProcesses();
  readonly #calls = new Map<number, Call>();
  readonly #logs = new Logs((call, memory) => postNow(["log", this.#id!, call, memory]));
  readonly #waiting: WaitingHandlers;
  /** The ID of its operation on the worker thread, once it runs. */
  #id: number | undefined;
  #isDrained = false;
  #skipsDelays = false;
  #lastCall = 0;
  /** Its message arrives in a later turn of the event loop, even under fake timers. */
  #turns: MessageChannel | undefined;
  /** Whether a `settled` message is due. */
  #isSettling = false;

  /** @internal */
  constructor(
    session: Session,
    registry: TaskRegistry,
    workload: Workload,
    options: WorkerOptions,
  ) {
    this.#settings = checkWorker([...workload.handlers.keys()], options);
    this.#session = session;
    this.#registry = registry;
    this.#workload = workload;
    this.#waiting = new WaitingHandlers(this.#settings.maxJobs, (it) =>
      guarded(() => session.warn(it)),
    );
  }

  /**
   * Works until it has drained, after SIGTERM, SIGHUP, Ctrl-C or `fermata workers drain`. Rejects if
   * a job that it interrupted was not requeued, or the cluster rejects it. If a handler does not stop
   * when it must, the process exits.
   */
  run(): Promise<void>;
  async run(options?: unknown): Promise<void> {
    checkNoOptions(options);
    await this.#prepareEvents();
    return this.#run();
  }

  /** For tests: calls `submit`, works until its job has ended, and returns that job. */
  async runUntil<Value = AnyValue>(
    submit: () => Job<Value> | Promise<Job<Value>>,
  ): Promise<Job<Value>> {
    await this.#prepareEvents();
    const job = await submit();
    if (!(job instanceof Job)) {
      throw new TypeError(`invalid submit: it returned ${shown(job)}, expected the submitted job`);
    }
    await this.#run((signal) => job.wait({ signal }));
    const read = { method: "GET", path: jobPath(job.id) } as const;
    return new Job(this.#session, await this.#session.request(read));
  }

  /**
   * For a test node: runs jobs, their retries and their children until none is left, and returns
   * those that ended meanwhile. It skips delays, and resets rates and backoffs that hold jobs back.
   * Rejects if a job still cannot start, or jobs submit others without end.
   */
  runUntilIdle(): Promise<Job[]>;
  async runUntilIdle(options?: unknown): Promise<Job[]> {
    checkNoOptions(options);
    if (!this.#session.usesTestNode) {
      throw new FermataError(
        "runUntilIdle() resets limits, so it needs a test node; call startNode() first",
      );
    }
    await this.#prepareEvents();
    const watch = new IdleWatch(this.#session, {
      events: this.#settings.events,
      starts: () => this.#lastCall,
      isRunning: () => this.#calls.size > 0,
    });
    await watch.begin();
    this.#skipsDelays = true;
    this.#settings.drainTimeoutMs = Math.min(this.#settings.drainTimeoutMs, IDLE_DRAIN_MS);
    await this.#run((signal) => watch.untilIdle(signal));
    return watch.newlyEnded();
  }

  async #prepareEvents(): Promise<void> {
    if (this.#session.usesTestNode) return this.#prepareTestNode();
    while (!this.#isDrained) {
      try {
        return await this.#declareTasks();
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        this.#session.warn(`the tasks are not declared yet: ${error.message}`);
      }
    }
  }

  async #declareTasks(): Promise<void> {
    this.#settings.taskVersions = await this.#registry.declare(this.#workload.tasks, "worker");
  }

  /** A test node gets all tasks of the client, and the events that the handlers lack. */
  async #prepareTestNode(): Promise<void> {
    const { tasks } = this.#workload;
    const byName = new Map([...this.#registry.all, ...tasks].map((task) => [task.name, task]));
    const others = [...byName.values()].filter((task) => !tasks.includes(task));
    await this.#registry.declare(others, "submitter");
    await this.#declareTasks();
    if (byName.size === 0) await disableSampleWorker(this.#session);
    for (const event of this.#settings.events.filter((name) => !byName.has(name))) {
      const [path, body] = [`/v1/events/${encodeURIComponent(event)}`, '{"revision":0}'];
      await this.#session.request({ method: "PUT", path, body }).catch((error) => {
        if (!(error instanceof ApiError)) throw error;
      });
    }
  }

  /** The worker drains once `until` has settled. Its signal is aborted if the worker ends first. */
  async #run(until?: (signal: AbortSignal) => Promise<unknown>): Promise<void> {
    if (this.#id) throw new FermataError("a worker runs once; call worker() again");
    if (this.#isDrained) return;
    // Replies arrive in the context of whichever call started the worker thread.
    const scope = new AsyncResource("FermataWorker");
    const ended = new AbortController();
    let waitError: Error | undefined;
    let endListening: (() => void) | undefined;
    const endMonitor = monitorStrayErrors();
    const { port1 } = (this.#turns = new MessageChannel());
    port1.on("message", () => {
      this.#isSettling = false;
      post(["settled", this.#id!, this.#lastCall]);
    });
    try {
      await new Promise<void>((resolve, reject) => {
        const own = { ancestorMark: markDescendants(), workerSource };
        this.#id = this.#session.work([this.#settings, own, this.#stopState.memory], (reply) => {
          if (reply[0] === "result") resolve();
          else if (reply[0] === "error") reject(decodeError(reply[2]));
          else scope.runInAsyncScope(() => this.#onReply(reply));
        });
        endListening = listenToProcess({
          onSignal: () => post(["signal", this.#id!]),
          onExit: this.#onExit,
          onChildEnd: this.#childProcesses.onEnd,
        });
        void until?.(ended.signal)
          .catch((error: Error) => (waitError = error))
          .then(() => this.drain());
      });
      if (waitError) throw waitError;
    } finally {
      ended.abort();
      port1.close();
      endListening?.();
      endMonitor();
      // Some are left only if the worker thread has failed.
      for (const { attempt } of this.#calls.values()) attempt.stop("lease");
    }
  }

  /** Accepts no more jobs, so that `run` resolves once the running ones have ended. */
  drain(): void {
    this.#isDrained = true;
    if (this.#id) post(["drain", this.#id]);
  }

  #onReply(reply: Reply): void {
    if (reply[0] === "run") {
      this.#lastCall = reply[2];
      // `AsyncLocalStorage.enterWith` changes the current resource, so each job gets its own.
      const scope = new AsyncResource("FermataJob");
      void scope.runInAsyncScope(() => this.#call(reply[2], reply[3], reply[4]));
    } else if (reply[0] === "stop") this.#calls.get(reply[2])?.attempt.stop(reply[3]);
    else if (reply[0] === "logReleased") this.#logs.release(reply[2]);
    else if (reply[0] === "probe") this.#settle();
    else if (reply[0] === "warning") this.#session.warn(reply[2]);
    // The exit listener then blocks every handler, while the worker thread reports their jobs.
    else if (reply[0] === "halt") process.exit(1);
  }

  /** Node.js reports an unhandled rejection only after all microtasks. */
  #settle(): void {
    if (!this.#isSettling) this.#turns!.port2.postMessage(0);
    this.#isSettling = true;
  }

  /** An exit listener runs in the context of the code that has ended the process. */
  readonly #onExit = (code: number): void => {
    const attempt = attemptStorage.getStore();
    if (!attempt) return;
    // A supervisor would take code 0 for a drain, and might not restart the worker.
    if (code === 0) process.exitCode = 1;
    const found = [...this.#calls].find(([, it]) => it.attempt === attempt);
    if (!found) return post(["crashed", this.#id!, undefined]);
    const [call, { job, strayError }] = found;
    const description =
      strayError ?? describe(new Error(`the handler called process.exit(${code})`));
    post(["crashed", this.#id!, [call, { ...job.reported, code: 1, description }]]);
  };

  #onStrayError(call: number, { job, event }: Offer, error: unknown): void {
    const [running, description] = [this.#calls.get(call), describe(error)];
    if (!running) post(["failed", this.#id!, call, description]);
    else if (!running.strayError) {
      running.strayError = description;
      running.isStrayErrorPermanent = this.#isPermanent(event, error);
    }
    this.#logError(`job ${job} of event "${event}" left an error unhandled`, error, description);
  }

  /** Whether the task has `retryOn`, and that lacks the error's class. */
  #isPermanent(event: string | undefined, error: unknown): boolean {
    const { retryOn } = this.#workload.handlers.get(event!)!;
    return retryOn !== undefined && !guarded(() => retryOn.some((type) => error instanceof type));
  }

  #logError(what: string, error: unknown, description: string): void {
    const details = guarded(() => inspect(error)) ?? description;
    const summary = description.slice(description.lastIndexOf("\n") + 1);
    guarded(() => this.#session.warn(`${what}: ${JSON.stringify(summary)}`, details));
  }

  #storeDecline(call: number): Stop | undefined {
    const decline = new SharedDecline();
    postNow(["decline", this.#id!, call, decline.memory]);
    while (!this.#stopState.isLeaseEnding(now())) {
      const isStored = decline.wait(LEASE_CHECK_MS);
      if (isStored !== undefined) return isStored ? undefined : "stale";
    }
    return "lease";
  }

  #prepare(call: number, offer: Offer, traceparent: string | undefined): Call {
    const { job: id, event, params, tenant, scheduled_at: due, first_run: firstRun } = offer;
    const readStop = () => this.#stopState.stopOf(call, now());
    let progress: SharedProgress | undefined;
    const attempt: Attempt = new Attempt(id, traceparent, readStop, {
      storeDecline: () => this.#storeDecline(call),
      warn: (message) => guarded(() => this.#session.warn(message)),
      onLog: (line) => this.#logs.append(call, line),
      onProgress: (done, total) => {
        const isFirst = !progress;
        (progress ??= new SharedProgress()).set(done, total);
        if (isFirst) postNow(["progress", this.#id!, call, progress.memory]);
      },
      onStrayError: (error) => this.#onStrayError(call, offer, error),
      onJobWait: (change) => {
        if (!attempt.hasReturned) this.#waiting.count(call, change);
      },
    });
    attempt.skipsDelays = this.#skipsDelays;
    const times = {
      scheduledAt: due ? new Date(due) : undefined,
      scheduledAtLocal: offer.scheduled_at_local,
    };
    const fields = { id, event, params, tenant, attempt: offer.attempt, firstRun, ...times };
    const steps = offer.has_earlier_steps ? () => readSteps(this.#session, id) : undefined;
    return { attempt, job: new RunningJob(fields, attempt, steps) };
  }

  async #call(call: number, offer: Offer, traceparent: string | undefined): Promise<void> {
    const { job: id, event } = offer;
    const running = this.#prepare(call, offer, traceparent);
    const { attempt, job } = running;
    const lender = new JobLender(this.#session, offer);
    const result: Result = { code: 1 };
    let hasChildError: boolean | undefined;
    let isCalled = false;
    this.#calls.set(call, running);
    try {
      job.check();
      isCalled = true;
      const { handler } = this.#workload.handlers.get(event!)!;
      const value = await lender.run(() =>
        attemptStorage.run(attempt, () => jobStorage.run(job, handler, job)),
      );
      // A wrapper can hide that a handler is a generator, whose body has then not run.
      if (types.isGeneratorObject(value)) {
        throw new TypeError(
          "the handler returned a generator; expected a function that does not yield",
        );
      }
      if (value !== undefined) Object.assign(result, encodeValue(value));
      // A parent must not succeed with only some of its children.
      if (attempt.spawns?.failure) throw attempt.spawns.failure.error;
      if (attempt.spawns) result.spawned = attempt.spawns.children;
      result.code = 0;
    } catch (error) {
      if (attempt.interruptedBy && guarded(() => isStop(error))) result.code = 0;
      else {
        result.description = describe(error);
        if (this.#isPermanent(event, error)) result.isPermanent = true;
        hasChildError = guarded(() => isChildError(error));
        this.#logError(`job ${id} of event "${event}" failed`, error, result.description);
      }
    }
    attempt.hasReturned = true;
    this.#waiting.remove(call);
    lender.close();
    let cause: Cause | undefined = attempt.interruptedBy;
    if (cause === "time_limit" && !isCalled) {
      result.isUncalled = true;
      const message = `job ${id} of event "${event}" could not begin within its time limit`;
      guarded(() => this.#session.warn(message));
    } else if (result.code === 0 && cause === "time_limit") {
      const reason = STOP_REASONS.time_limit;
      this.#logError(`job ${id} of event "${event}" failed`, new JobStopped(reason), reason);
    }
    if (result.code === 0 && !cause && !attempt.hasLostPermit) result.finished = true;
    if (
      !cause &&
      result.code !== 0 &&
      (hasChildError || (await this.#childProcesses.hasOneJustEnded()))
    ) {
      cause = "child";
    }
    this.#calls.delete(call);
    if (result.code === 0 && running.strayError) {
      [result.code, result.description] = [1, running.strayError];
      if (running.isStrayErrorPermanent) result.isPermanent = true;
    }
    post(["ended", this.#id!, call, { ...job.reported, ...result }, cause]);
    this.#settle();
  }
}

/** Does not wait for the end of the tick, because the handler may go on to block the event loop. */
function postNow(message: FromHandlers): void {
  post(message);
  flush();
}

/** Passes a variable on to this process's commands, by which Linux shows those whose parent has ended. */
function markDescendants(): string {
  const name = `FERMATA_ANCESTOR_${process.pid}`;
  return `${name}=${(process.env[name] ??= randomBytes(8).toString("hex"))}`;
}

/** Node.js wraps a signal's reason in an `AbortError`. */
const isStop = (error: unknown) =>
  error instanceof JobStopped || pick(error, "cause") instanceof JobStopped;
