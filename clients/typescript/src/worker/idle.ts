// Moves the jobs of a test node along until none is left, without waiting out delays and rates.
import { jobPath, type JobState, type JobView, quotaPath } from "../base/thread-messages";
import { now } from "../base/time";
import type { Session } from "../cluster/session";
import { ApiError, FermataError } from "../errors";
import { Job } from "../jobs/job";

const PAUSE_MS = 5;
/** How long jobs may wait while nothing runs, which covers an offer or a child on its way. */
const STUCK_MS = 1000;
/** The same while the worker has yet to come online, which takes longer on a busy machine. */
const OFFLINE_MS = 10_000;
/** How long to wait for a notification. A target gets only one a minute, so it may not come. */
const NOTIFICATION_MS = 3000;
/** A generation ends once all jobs that were unfinished at its beginning have ended. */
const GENERATIONS_MAX = 100;
/** Jobs that multiply have few generations. */
const STARTS_MAX = 200_000;
/** A permit that times out this soon is left to do so, which the test may expect. */
const PERMIT_TIMEOUT_S_MAX = 10;
/** The causes that a reset of the rates leaves only if they are a pause or a budget. */
const LASTING_CAUSES = ["pause", "rate", "spent", "used_up"];
const READS_MAX = 32;
/** In the order in which a job passes them, so that few slip between two lists. */
const UNFINISHED: JobState[] = ["delayed", "queued", "starting", "active"];

interface Listed extends JobView {
  event?: string;
  executor?: string;
  take?: boolean;
  run?: string;
  due_at?: string;
  queue_timeout_s?: number;
  launch_number: number;
}

interface Why {
  state: JobState;
  cause?: { code: string; message: string };
}

/** @internal */
export interface WorkerActivity {
  events: readonly string[];
  /** How many handlers have been called. */
  starts(): number;
  isRunning(): boolean;
}

const isJob = ({ executor, take }: Listed) => executor !== "caller" && !take;

/** A parent or a workflow is `active` while it only waits for other jobs. */
const isOnWorker = ({ state, child_counts, run }: Listed) =>
  (state === "starting" || state === "active") && !child_counts && !run;

const byTime = (field: "due_at" | "ended_at") => (a: Listed, b: Listed) =>
  Date.parse(a[field]!) - Date.parse(b[field]!) || a.launch_number - b.launch_number;

/** Uses no timer, because the test's may be fake. */
const pause = () =>
  Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PAUSE_MS).value;

/** @internal */
export class IdleWatch {
  #endedBefore = new Set<string>();
  #unreportedBefore = 0;
  #generation = new Set<string>();
  #generations = 0;
  /** The IDs of the permits that wait, and since when they have been the same. */
  #permits = { ids: "", since: 0 };

  constructor(
    private readonly session: Session,
    private readonly worker: WorkerActivity,
  ) {}

  /** Must precede the worker's start. */
  async begin(): Promise<void> {
    this.#unreportedBefore = await this.#unreported();
    this.#endedBefore = new Set((await this.#ended()).map(({ id }) => id));
  }

  /** The jobs that have ended since `begin`, in the order of their ends. */
  async newlyEnded(): Promise<Job[]> {
    const ended = (await this.#ended()).filter(({ id }) => !this.#endedBefore.has(id));
    ended.sort(byTime("ended_at"));
    const jobs = [];
    // A list has no values.
    const read = async ({ id }: Listed) => new Job(this.session, await this.#get(jobPath(id)));
    for (let at = 0; at < ended.length; at += READS_MAX) {
      jobs.push(...(await Promise.all(ended.slice(at, at + READS_MAX).map(read))));
    }
    return jobs;
  }

  /** Resolves once no job is left, and rejects if that will not happen. */
  async untilIdle(signal: AbortSignal): Promise<void> {
    const { worker } = this;
    for (let [starts, movedAt] = [0, now()]; !signal.aborted; await pause()) {
      const listed: Listed[][] = [];
      for (const state of UNFINISHED) listed.push(await this.#list(`/v1/jobs?state=${state}&`));
      const jobs = listed.flat().filter(isJob);
      this.#countGenerations(jobs);
      // What can run without help goes first, as it would in production.
      if (starts !== worker.starts()) {
        [starts, movedAt] = [worker.starts(), now()];
        continue;
      }
      if (jobs.length === 0) {
        const mayNotify =
          now() < movedAt + NOTIFICATION_MS && (await this.#unreported()) > this.#unreportedBefore;
        if (!mayNotify && (await this.#isIdle())) return;
        continue;
      }
      const delayed = jobs.filter(({ state }) => state === "delayed");
      for (const job of delayed.sort(byTime("due_at"))) await this.#promote(job);
      const isRunning = worker.isRunning() || jobs.some(isOnWorker);
      const queued = listed.flat().filter(({ state }) => state === "queued");
      // A handler may be waiting for one of these permits or takes.
      const permits = queued.filter((it) => !isJob(it));
      if ((isRunning ? permits : queued).length > 0) await this.#resetLimits();
      if (worker.isRunning()) await this.#throwIfBlocked(permits);
      if (isRunning || delayed.length > 0) movedAt = now();
      else if (now() > movedAt + STUCK_MS) await this.#throwIfStuck(jobs, now() - movedAt);
    }
  }

  /** A job that returns to the queue can be missing from the lists of all states. */
  async #isIdle(): Promise<boolean> {
    const starts = this.worker.starts();
    const jobs = (await this.#list<Listed>("/v1/jobs?")).filter(isJob);
    const isQuiet = starts === this.worker.starts() && !this.worker.isRunning();
    return isQuiet && jobs.every((job) => job.ended_at);
  }

  /** Counts the failures that await a notification, which the cluster submits a moment later. */
  async #unreported(): Promise<number> {
    const events = await this.#list<{ unreported?: number }>("/v1/events?status=true&");
    return events.reduce((sum, { unreported = 0 }) => sum + unreported, 0);
  }

  #countGenerations(jobs: Listed[]): void {
    const isNew = jobs.length > 0 && !jobs.some(({ id }) => this.#generation.has(id));
    if (isNew) {
      this.#generation = new Set(jobs.map(({ id }) => id));
      this.#generations++;
    }
    if (this.#generations <= GENERATIONS_MAX && this.worker.starts() <= STARTS_MAX) return;
    const events = [...new Set(jobs.map(({ event }) => `"${event}"`))].join(", ");
    throw new FermataError(
      `jobs seem to submit others without end: after ${this.worker.starts()} attempts, ` +
        `there are new jobs of ${events}`,
    );
  }

  async #promote({ id }: Listed): Promise<void> {
    const request = { method: "POST", path: `${jobPath(id)}/promote`, body: "{}" } as const;
    await this.session.request(request).catch((error) => {
      if (!(error instanceof ApiError && error.code === "final")) throw error;
    });
  }

  /** Budgets, which are a quota's rates of a day or longer, stay. */
  async #resetLimits(): Promise<void> {
    const remove = (path: string) =>
      this.session.request({ method: "DELETE", path }).catch((error) => {
        // A success has no body, and a backoff may have ended by itself.
        if (!(error instanceof ApiError && [204, 404].includes(error.status))) throw error;
      });
    type Backoff = { id: string; quota?: string; tenant?: string };
    for (const { id, quota, tenant } of await this.#list<Backoff>("/v1/backoffs?")) {
      const query = tenant ? `?tenant=${encodeURIComponent(tenant)}` : "";
      await remove(
        quota
          ? `${quotaPath(quota)}/backoff${query}`
          : `/v1/windows/${encodeURIComponent(id)}/backoff`,
      );
    }
    await remove("/v1/windows");
  }

  async #throwIfBlocked(permits: Listed[]): Promise<void> {
    const ids = permits.map(({ id }) => id).join();
    if (ids !== this.#permits.ids) this.#permits = { ids, since: now() };
    const permit = permits.find((it) => (it.queue_timeout_s ?? Infinity) > PERMIT_TIMEOUT_S_MAX);
    if (!permit || now() < this.#permits.since + STUCK_MS) return;
    const { cause } = await this.#get<Why>(`${jobPath(permit.id)}/why`);
    if (!cause || !LASTING_CAUSES.includes(cause.code)) return;
    throw new FermataError(`a handler waits for a permit that cannot start: ${cause.message}`);
  }

  async #throwIfStuck(jobs: Listed[], waitedMs: number): Promise<void> {
    const queued = jobs.filter(({ state }) => state === "queued");
    const causes = [];
    // The first job of each event, since the others wait behind it.
    for (const [event = "", [job]] of Map.groupBy(
      queued.length ? queued : jobs,
      (it) => it.event,
    )) {
      const { state, cause } = await this.#get<Why>(`${jobPath(job!.id)}/why`);
      if (state !== job!.state) return;
      const hasHandler = this.worker.events.includes(event);
      if (hasHandler && cause?.code === "no_server" && waitedMs < OFFLINE_MS) return;
      const why = cause?.message ?? `it is ${state}`;
      const hint = hasHandler ? "" : " (this worker has no handler for it)";
      causes.push(`job ${job!.id} of event "${event}"${hint}: ${why}`);
    }
    throw new FermataError(`${jobs.length} jobs cannot finish; ${causes.join("; ")}`);
  }

  async #ended(): Promise<Listed[]> {
    return (await this.#list<Listed>("/v1/jobs?")).filter((job) => isJob(job) && job.ended_at);
  }

  /** Reads all pages. `prefix` is a path to which a parameter can be appended. */
  async #list<T>(prefix: string): Promise<T[]> {
    const all: T[] = [];
    for (let cursor = ""; ;) {
      const page = await this.#get<{ items: T[]; after?: string }>(`${prefix}limit=1000${cursor}`);
      all.push(...page.items);
      if (!page.after) return all;
      cursor = `&after=${encodeURIComponent(page.after)}`;
    }
  }

  #get<T>(path: string): Promise<T> {
    return this.session.request({ method: "GET", path });
  }
}
