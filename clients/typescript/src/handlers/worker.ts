// Runs handlers on the application's thread. The worker thread polls, so none can delay the lease.
import { AsyncResource } from "node:async_hooks";
import { inspect, types } from "node:util";
import { JobLender } from "../borrowing";
import { ApiError, FermataError, JobStopped, shown } from "../errors";
import { Job } from "../job";
import { pick } from "../json";
import { checkNoOptions } from "../options";
import { decodeError, jobPath } from "../protocol";
import type { Session } from "../session";
import { SIGNALS } from "../signals";
import { flush, post, type Reply } from "../thread";
import { now } from "../time";
import { Attempt, currentAttempt } from "./attempt";
import { Children, isChildError } from "./children";
import { describe, guarded } from "./describe";
import {
  type Cause,
  type Offer,
  type Result,
  SharedStopState,
  type WorkerSettings,
} from "./messages";
import { checkWorker, type Handler, type WorkerOptions } from "./options";
import { RunningJob } from "./running-job";

/** Runs a function for each job of its events. */
export class Worker {
  readonly #session: Session;
  readonly #handlers: Map<string | undefined, Handler>;
  readonly #settings: WorkerSettings;
  readonly #stopState = new SharedStopState();
  readonly #children = new Children();
  readonly #attempts = new Map<number, Attempt>();
  /** The ID of its operation on the worker thread, once it runs. */
  #id: number | undefined;
  #isDrained = false;

  /** @internal */
  constructor(session: Session, handlers: Record<string, Handler>, options: WorkerOptions) {
    this.#settings = checkWorker(handlers, options);
    this.#session = session;
    this.#handlers = new Map(Object.entries(handlers));
  }

  /**
   * Works until it has drained, after SIGTERM, Ctrl-C or `fermata workers drain`. Rejects if a job
   * that it interrupted was not requeued, or the cluster rejects it. If a handler does not stop when it
   * must, the process exits.
   */
  run(): Promise<void>;
  async run(options?: unknown): Promise<void> {
    checkNoOptions(options);
    await this.#prepareTestNode();
    return this.#run();
  }

  /** For tests: calls `submit`, works until its job has ended, and returns that job. */
  async runUntil(submit: () => Job | Promise<Job>): Promise<Job> {
    await this.#prepareTestNode();
    const job = await submit();
    if (!(job instanceof Job)) {
      throw new TypeError(`invalid submit: it returned ${shown(job)}, expected the submitted job`);
    }
    await this.#run(job);
    const read = { method: "GET", path: jobPath(job.id) } as const;
    return new Job(this.#session, await this.#session.request(read));
  }

  /**
   * Creates the missing events, and disables the sample worker. That would take the jobs that a test
   * submits before this worker has named their events.
   */
  async #prepareTestNode(): Promise<void> {
    if (!this.#session.usesTestNode) return;
    const put = (path: string, body: object) =>
      this.#session.request({ method: "PUT", path, body: JSON.stringify(body) });
    await put("/v1/servers/dev", { enabled: false });
    for (const event of this.#settings.events) {
      await put(`/v1/events/${encodeURIComponent(event)}`, { revision: 0 }).catch((error) => {
        if (!(error instanceof ApiError)) throw error;
      });
    }
  }

  async #run(until?: Job): Promise<void> {
    if (this.#id) throw new FermataError("a worker runs once; call worker() again");
    if (this.#isDrained) return;
    const onSignal = () => post(["signal", this.#id!]);
    // Replies arrive in the context of whichever call started the worker thread.
    const scope = new AsyncResource("FermataWorker");
    const ended = new AbortController();
    let waitError: Error | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        this.#id = this.#session.work(this.#settings, this.#stopState.memory, (reply) => {
          if (reply[0] === "result") resolve();
          else if (reply[0] === "error") reject(decodeError(reply[2]));
          else scope.runInAsyncScope(() => this.#onReply(reply));
        });
        // First, because a listener of the application may end the process.
        for (const signal of SIGNALS) process.prependListener(signal, onSignal);
        process.on("SIGCHLD", this.#children.onEnd);
        void until
          ?.wait({ signal: ended.signal })
          .catch((error: Error) => (waitError = error))
          .then(() => this.drain());
      });
      if (waitError) throw waitError;
    } finally {
      ended.abort();
      for (const signal of SIGNALS) process.off(signal, onSignal);
      process.off("SIGCHLD", this.#children.onEnd);
      // Some are left only if the worker thread has failed.
      for (const attempt of this.#attempts.values()) attempt.stop("lease");
    }
  }

  /** Accepts no more jobs, so that `run` resolves once the running ones have ended. */
  drain(): void {
    this.#isDrained = true;
    if (this.#id) post(["drain", this.#id]);
  }

  #onReply(reply: Reply): void {
    if (reply[0] === "run") {
      // `AsyncLocalStorage.enterWith` changes the current resource, so each job gets its own.
      const scope = new AsyncResource("FermataJob");
      void scope.runInAsyncScope(() => this.#call(reply[2], reply[3], reply[4]));
    } else if (reply[0] === "stop") this.#attempts.get(reply[2])?.stop(reply[3]);
    else if (reply[0] === "warning") this.#session.warn(reply[2]);
    // The exit listener then blocks every handler, while the worker thread reports their jobs.
    else if (reply[0] === "halt") process.exit(1);
  }

  async #call(call: number, offer: Offer, traceparent: string | undefined): Promise<void> {
    const { job: id, event, params, tenant, scheduled_at: due } = offer;
    const readStop = () => this.#stopState.stopOf(call, now());
    const attempt = new Attempt(id, traceparent, readStop, (retry) => {
      post(["retry", this.#id!, call, retry]);
      // The handler may go on to block the event loop.
      flush();
    });
    const scheduledAt = due ? new Date(due) : undefined;
    const fields = { id, event, params, tenant, attempt: offer.attempt, scheduledAt };
    const job = new RunningJob(fields, attempt);
    const lender = new JobLender(this.#session, offer);
    const result: Result = { code: 1 };
    let hasChildError: boolean | undefined;
    this.#attempts.set(call, attempt);
    try {
      job.check();
      const handler = this.#handlers.get(event)!;
      const value = await lender.run(() => currentAttempt.run(attempt, handler, job));
      // A wrapper can hide that a handler is a generator, whose body has then not run.
      if (types.isGeneratorObject(value)) {
        throw new TypeError(
          "the handler returned a generator; expected a function that does not yield",
        );
      }
      result.code = 0;
    } catch (error) {
      if (attempt.interruptedBy && guarded(() => isStop(error))) result.code = 0;
      else {
        result.description = describe(error);
        hasChildError = guarded(() => isChildError(error));
        const details = guarded(() => inspect(error)) ?? result.description;
        guarded(() => this.#session.warn(`job ${id} of event "${event}" failed: ${details}`));
      }
    }
    lender.close();
    this.#attempts.delete(call);
    let cause: Cause | undefined = attempt.interruptedBy;
    if (
      !cause &&
      result.code !== 0 &&
      (hasChildError || (await this.#children.hasOneJustEnded()))
    ) {
      cause = "child";
    }
    post(["ended", this.#id!, call, { ...job.reported, ...result }, cause]);
  }
}

/** Node.js wraps a signal's reason in an `AbortError`. */
const isStop = (error: unknown) =>
  error instanceof JobStopped || pick(error, "cause") instanceof JobStopped;
