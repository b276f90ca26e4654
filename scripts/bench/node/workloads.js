// The workloads of load.js. Each returns `call`, which throws unless it succeeds, and `count`, which
// reads the server's own count of successes.

import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

// A run's own event, quota, queue or key.
const NAME = `bench-${randomUUID().slice(0, 8)}`;
// No run reaches these limits.
const TAKES_PER_HOUR = 1_000_000_000;
const TOKENS_PER_HOUR = 1_000_000_000_000;
const JOBS_MAX = 10_000_000;
const WORKER_CONCURRENCY = 256;

// Each side loads only its own libraries.
const require = createRequire(import.meta.url);

function connectFermata(url) {
  const checkout = fileURLToPath(new URL('../../../clients/typescript', import.meta.url));
  const { Fermata } = require(resolve(process.env.FERMATA_NODE_CLIENT || checkout));
  return new Fermata(url);
}

// For what the client has no method for.
async function request(url, method, path, body) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(new URL(path, url), { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
  return response.json();
}

const stats = (url) => request(url, 'GET', '/v1/stats');
const starts = async (url) => (await request(url, 'GET', `/v1/usage/cap:${NAME}`)).total.starts;

function redisOptions({ url, autoPipelining }) {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port || 6379), enableAutoPipelining: autoPipelining };
}

async function connectQueue(options) {
  const { Queue } = require('bullmq');
  const queue = new Queue(NAME, { connection: redisOptions(options) });
  await queue.waitUntilReady();
  return queue;
}

export const workloads = {
  async submit({ url, data }) {
    const limits = [
      { type: 'job', amount: 1 },
      { type: 'queue', amount: JOBS_MAX },
    ];
    await request(url, 'PUT', `/v1/events/${NAME}`, { limits });
    const fermata = connectFermata(url);
    return {
      async call() {
        const job = await fermata.submit(NAME, { params: data });
        if (job.ended) throw new Error(`the job ended: ${job.reason}`);
      },
      count: async () => (await stats(url)).launched,
    };
  },

  async take({ url }) {
    const rate = `${TAKES_PER_HOUR}/1h,style=fixed`;
    const quota = await connectFermata(url).defineQuota(NAME, { rate });
    return {
      async call() {
        if (!(await quota.tryTake()).ok) throw new Error('the take was denied');
      },
      count: () => starts(url),
    };
  },

  // The client sends equal takes as one, so here those in flight all have different costs.
  async 'take-varied'({ url, clients }) {
    const rate = `tokens=${TOKENS_PER_HOUR}/1h,style=fixed`;
    const quota = await connectFermata(url).defineQuota(NAME, { rate });
    const unused = Array.from({ length: clients }, (_, at) => at + 1);
    return {
      async call() {
        const tokens = unused.pop();
        try {
          const { ok } = await quota.tryTake({ cost: { tokens } });
          if (!ok) throw new Error('the take was denied');
        } finally {
          unused.push(tokens);
        }
      },
      count: () => starts(url),
    };
  },

  async permit({ url }) {
    const quota = await connectFermata(url).defineQuota(NAME, { max: JOBS_MAX });
    return {
      async call() {
        const permit = await quota.acquire();
        await permit.release();
      },
      count: async () => (await stats(url)).succeeded,
    };
  },

  async add(options) {
    const { batch, data } = options;
    const queue = await connectQueue(options);
    const jobs = Array.from({ length: batch }, () => ({ name: 'job', data }));
    return {
      call: batch === 1 ? () => queue.add('job', data) : () => queue.addBulk(jobs),
      count: () => queue.getWaitingCount(),
      items: batch,
    };
  },

  async consume(options) {
    const { Redis } = require('ioredis');
    const { RateLimiterRedis } = require('rate-limiter-flexible');
    const storeClient = new Redis(redisOptions(options));
    const limiter = new RateLimiterRedis({ storeClient, points: TAKES_PER_HOUR, duration: 3600 });
    return {
      call: () => limiter.consume(NAME),
      count: async () => (await limiter.get(NAME))?.consumedPoints ?? 0,
    };
  },

  async cycle(options) {
    const { Worker } = require('bullmq');
    const queue = await connectQueue(options);
    const settings = { connection: redisOptions(options), concurrency: WORKER_CONCURRENCY };
    const worker = new Worker(NAME, async () => {}, settings);
    // By job name, because a job can complete before add() returns its ID.
    const waiting = new Map();
    let sequence = 0;
    worker.on('completed', ({ name }) => {
      waiting.get(name)();
      waiting.delete(name);
    });
    await worker.waitUntilReady();
    return {
      call: () =>
        new Promise((completed, failed) => {
          const name = String(sequence++);
          waiting.set(name, completed);
          queue.add(name, options.data).catch(failed);
        }),
      count: () => queue.getCompletedCount(),
    };
  },
};
