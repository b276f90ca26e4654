// Runs a worker whose handlers do what each job's params say: `node handlers.mjs OPTIONS`.
// The README describes the params.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { createReadStream, existsSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";

const options = JSON.parse(process.argv[2]);
const permits = new Fermata({ apiKey: options.permit_key });
const ms = (seconds) => (seconds === undefined ? undefined : seconds * 1000);
const block = (seconds) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms(seconds));

class WorkError extends Error {}

class BrokenError extends Error {
  constructor(message) {
    super(message);
    Object.defineProperty(this, "stack", { get: () => this.missing.stack });
  }
}

function note(what, job, fields) {
  const at_us = Math.round((performance.timeOrigin + performance.now()) * 1000);
  writeSync(1, `${JSON.stringify({ [what]: job.id, attempt: job.attempt, at_us, ...fields })}\n`);
}

/** The child notes its own ID, because a blocked handler cannot. */
async function runChild(job, how) {
  const script = `printf '{"child": "${job.id}", "pid": %s}\\n' $$; exec sleep 600`;
  const wrapper = { orphan: ['(setsid sh -c "$0" &); exec sleep 600'], shell: ['sh -c "$0"; true'] }[how];
  const signal = how === "shell" ? job.signal : undefined;
  const command = ["sh", ["-c", ...(wrapper ?? []), script], { stdio: "inherit", signal }];
  if (how === "raise") execFileSync(...command);
  else if (how === "block") spawnSync(...command);
  else await once(spawn(...command), "exit");
  throw new WorkError("the child ended");
}

async function crash(how) {
  if (how === "segfault") process.kill(process.pid, "SIGSEGV");
  else if (how === "kill") process.kill(process.pid, "SIGKILL");
  else if (how === "exit") process.exit(0);
  else if (how === "background") void Promise.reject(new WorkError("not awaited"));
  else if (how === "stream") await new Promise(() => createReadStream("/no/such/file"));
  else if (how === "spin") for (;;);
}

async function work(job, params) {
  const { tenant_only: tenantOnly, ...report } = params.report ?? {};
  if (job.attempt === 1) job.report({ tenantOnly, ...report });
  if (params.kill_worker) process.kill(process.pid, "SIGKILL");
  while (!existsSync(params.block_until ?? "/")) block(0.02);
  if (params.decline) {
    job.report({ retry: false });
    note("declined", job);
  }
  for (const { event, ...child } of params.spawn ?? []) job.spawn(event, child);
  if (params.echo) note("echo", job, { text: String(params.echo) });
  block(params.block_s ?? 0);
  if (params.permit) await permits.quota(params.permit).run(({ id }) => note("permit", job, { id }));
  if (params.child) await runChild(job, params.child);
  if (params.sleep_s) await sleep(ms(params.sleep_s));
  if (params.crash) await crash(params.crash);
  while (!existsSync(params.until ?? "/")) {
    if (existsSync(params.decline_at ?? "") && !("retry" in job.reported)) job.report({ retry: false });
    try {
      await sleep(20, undefined, params.on_stop === "deaf" ? {} : { signal: job.signal });
    } catch (error) {
      note("told", job, { why: job.signal.reason.message });
      if (params.on_stop === "return") return;
      if (params.on_stop !== "linger") throw error;
      params.on_stop = "deaf";
    }
  }
  if (params.cause) {
    throw new WorkError(params.raise, { cause: new AggregateError([new WorkError(params.cause)]) });
  }
  if (params.raise) throw new (params.broken ? BrokenError : WorkError)(params.raise);
  return params.value;
}

async function handle(job) {
  note("begin", job, { event: job.event, tenant: job.tenant ?? null, pid: process.pid });
  return work(job, job.params).finally(() => note("end", job));
}

process.on("SIGUSR2", () => process.exit(0));
if (options.exit_on_signal) process.on("SIGTERM", () => process.exit(0));
const handlers = Object.fromEntries(options.events.map((event) => [event, handle]));
await new Fermata()
  .worker(handlers, {
    server: options.server,
    maxJobs: options.max_jobs,
    graceMs: ms(options.grace),
    drainTimeoutMs: ms(options.drain_timeout),
    requeueInterrupted: options.requeue_interrupted,
  })
  .run();
