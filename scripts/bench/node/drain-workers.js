// The Node.js workers of scripts/bench/python/drain.py: `drain-workers.js ROLE URL COUNT [DATA]`.

import { createRequire } from 'node:module';
import { connectFermata, redisOptions } from './workloads.js';

const NAME = 'drain';
const BATCH_JOBS = 1000;

const require = createRequire(import.meta.url);
const [role, url, count, data] = process.argv.slice(2);
const empty = async () => {};

if (role === 'node') {
  await connectFermata(url).worker({ [NAME]: empty }, { maxJobs: Number(count) }).run();
} else if (role === 'bullmq') {
  const { Worker } = require('bullmq');
  new Worker(NAME, empty, { connection: redisOptions({ url }), concurrency: Number(count) });
} else {
  const { Queue } = require('bullmq');
  const queue = new Queue(NAME, { connection: redisOptions({ url }) });
  for (let left = Number(count); left > 0; left -= BATCH_JOBS) {
    await queue.addBulk(Array(Math.min(left, BATCH_JOBS)).fill({ name: NAME, data: JSON.parse(data) }));
  }
  await queue.close();
}
