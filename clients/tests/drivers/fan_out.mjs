// Runs a worker whose handlers return values and spawn children: `node fan_out.mjs OPTIONS`.
// The README describes the handlers.
import { existsSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata, FermataError } from "fermata-client";

const { events, reader_key: apiKey, max_jobs: maxJobs } = JSON.parse(process.argv[2]);
const fermata = new Fermata({ apiKey });

const UNUSABLE = {
  large: "a".repeat(2 ** 21),
  set: new Set([1]),
  nan: NaN,
  broken: {
    get rows() {
      throw new Error("broken");
    },
  },
};

/** Of a job or a step. */
function view(source) {
  const { result, error = null, childCounts = null } = source;
  const fields = { result, error, child_counts: childCounts };
  try {
    return { ...fields, value: source.value };
  } catch (error) {
    if (!(error instanceof FermataError)) throw error;
    return { ...fields, raised: error.message };
  }
}

const childView = (child) => ({ ...view(child), tenant: child.tenant ?? null, parent: child.parent });

const HANDLERS = {
  sync_all(job) {
    for (let id = 0; id < job.params.customers; id++) {
      job.spawn(events.sync, { params: { id, ...job.params }, tenant: `c${id}` });
    }
  },

  async sync({ params: { id, customers, dir } }) {
    while (existsSync(`${dir}/hold-${Math.floor((3 * id) / customers)}`)) await sleep(20);
    if (existsSync(`${dir}/fail-${id}`)) throw new Error("the vendor is down");
    return { rows: id };
  },

  async summary(job) {
    const children = await Array.fromAsync((await job.steps).sync.children());
    return {
      rows: children.filter((it) => it.succeeded).reduce((sum, it) => sum + it.value.rows, 0),
      failed: children.filter((it) => !it.succeeded).map((it) => it.tenant),
      first_run: job.firstRun,
    };
  },

  act(job) {
    for (const { event, dedup_key: dedupKey, delay, ...options } of job.params.spawn ?? []) {
      try {
        const delayMs = delay && delay * 1000;
        job.spawn(event, { ...options, delayMs, ...(dedupKey && { dedupKey }) });
      } catch (error) {
        if (!(error instanceof TypeError)) throw error;
      }
    }
    if (job.attempt <= (job.params.failures ?? 0)) throw new Error("it went wrong");
    return UNUSABLE[job.params.unusable] ?? job.params.value;
  },

  async steps(job) {
    return Object.fromEntries(Object.entries(await job.steps).map(([node, it]) => [node, view(it)]));
  },

  async read({ params: { event, params } }) {
    const ended = await (await fermata.submit(event, { params })).wait();
    const children = await Array.fromAsync((await fermata.job(ended.id)).children(), childView);
    return { ...view(ended), id: ended.id, children };
  },
};

const noting = (handler) => (job) => {
  writeSync(1, `${JSON.stringify({ begin: job.id, event: job.event, tenant: job.tenant ?? null })}\n`);
  return handler(job);
};
const handlers = Object.entries(events).map(([name, event]) => [event, noting(HANDLERS[name])]);
await new Fermata().worker(Object.fromEntries(handlers), { maxJobs }).run();
