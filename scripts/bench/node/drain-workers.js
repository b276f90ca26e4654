// The Node.js workers of scripts/bench/python/drain.py and scripts/bench/everyday.
// Usage: drain-workers.js ROLE URL COUNT [JSON]
//
// JSON is the jobs' data for `bullmq-fill`, and otherwise has options: `tasks` for `node`, `limiter` for `bullmq`.

import assert from 'node:assert';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connectFermata, redisOptions } from './workloads.js';

const NAME = 'drain';
const BATCH_JOBS = 1000;

const require = createRequire(import.meta.url);
const [role, url, count, json = '{}'] = process.argv.slice(2);
const { tasks, limiter } = JSON.parse(json);

// The same as `handle` in ../python/drain_workers.py.
async function handle(params) {
  if (params?.sleep_ms) await delay(params.sleep_ms);
  else if (params?.barrier_port) await once(connect(params.barrier_port, '127.0.0.1').resume(), 'close');
}

if (role === 'node' && tasks) {
  const fermata = connectFermata(url);
  fermata.task('barrier', handle);
  for (let at = 0; at < tasks; at++) fermata.task(`task-${at}`, handle);
  await fermata.defineTasks();
  await fermata.worker({ maxJobs: Number(count) }).run();
} else if (role === 'node') {
  const handlers = {
    [NAME]: (job) => handle(job.params),
    barrier: (job) => handle(job.params),
    spawn(job) {
      for (let child = 0; child < job.params.children; child++) job.spawn(NAME);
    },
    async summary(job) {
      const values = await Array.fromAsync((await job.steps).spawn.children(), (child) => child.value);
      assert.equal(values.length, job.params.children);
    },
  };
  await connectFermata(url).worker(handlers, { maxJobs: Number(count) }).run();
} else if (role === 'bullmq') {
  const { Worker } = require('bullmq');
  const summary = async (job) => assert.equal(Object.keys(await job.getChildrenValues()).length, job.data.children);
  const run = (job) => (job.name === 'summary' ? summary(job) : handle(job.data));
  new Worker(NAME, run, { connection: redisOptions({ url }), concurrency: Number(count), limiter });
} else {
  const { Queue } = require('bullmq');
  const queue = new Queue(NAME, { connection: redisOptions({ url }) });
  for (let left = Number(count); left > 0; left -= BATCH_JOBS) {
    await queue.addBulk(Array(Math.min(left, BATCH_JOBS)).fill({ name: NAME, data: JSON.parse(json) }));
  }
  await queue.close();
}
