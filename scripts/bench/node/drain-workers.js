// The Node.js workers of scripts/bench/python/drain.py and scripts/bench/everyday.
// Usage: drain-workers.js ROLE URL COUNT [DATA]

import { once } from 'node:events';
import { createRequire } from 'node:module';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { connectFermata, redisOptions } from './workloads.js';

const NAME = 'drain';
const BATCH_JOBS = 1000;

const require = createRequire(import.meta.url);
const [role, url, count, data] = process.argv.slice(2);

// The same as `handle` in ../python/drain_workers.py.
async function handle(params) {
  if (params?.sleep_ms) await delay(params.sleep_ms);
  else if (params?.barrier_port) await once(connect(params.barrier_port, '127.0.0.1').resume(), 'close');
}

if (role === 'node') {
  await connectFermata(url).worker({ [NAME]: (job) => handle(job.params) }, { maxJobs: Number(count) }).run();
} else if (role === 'bullmq') {
  const { Worker } = require('bullmq');
  new Worker(NAME, (job) => handle(job.data), { connection: redisOptions({ url }), concurrency: Number(count) });
} else {
  const { Queue } = require('bullmq');
  const queue = new Queue(NAME, { connection: redisOptions({ url }) });
  for (let left = Number(count); left > 0; left -= BATCH_JOBS) {
    await queue.addBulk(Array(Math.min(left, BATCH_JOBS)).fill({ name: NAME, data: JSON.parse(data) }));
  }
  await queue.close();
}
