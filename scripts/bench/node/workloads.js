// The workloads of load.js. Each returns `call`, which throws unless it succeeds, and `count`, which
// reads the server's own count of successes.

import { randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

// A run's own event, quota, queue or key.
const NAME = `bench-${randomUUID().slice(0, 8)}`;
// No run reaches these limits.
const TAKES_PER_HOUR = 1_000_000_000;
const TOKENS_PER_HOUR = 1_000_000_000_000;
const JOBS_MAX = 10_000_000;
// Primes, so that a tenant rarely repeats a cost.
const TENANTS = 1009;
const COST_MAX = 997;
const CONTENDED = { slots: 20, workMs: 50 };

// Each side loads only its own libraries.
const require = createRequire(import.meta.url);

export function connectFermata(url) {
  const checkout = fileURLToPath(new URL('../../../clients/typescript', import.meta.url));
  const { Fermata } = require(resolve(process.env.FERMATA_NODE_CLIENT || checkout));
  return new Fermata(url);
}

// Sends a raw request, for routes that the client has no method for.
async function request(url, method, path, body) {
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(new URL(path, url), { method, headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
  return response.json();
}

const stats = (url) => request(url, 'GET', '/v1/stats');
const starts = async (url) => (await request(url, 'GET', `/v1/usage/cap:${NAME}`)).total.starts;

export function redisOptions({ url, autoPipelining }) {
  const { hostname, port } = new URL(url);
  return { host: hostname, port: Number(port || 6379), enableAutoPipelining: autoPipelining };
}

export async function connectQueue(options, name = NAME) {
  const { Queue } = require('bullmq');
  const queue = new Queue(name, { connection: redisOptions(options) });
  await queue.waitUntilReady();
  return queue;
}

function connectRedis(options) {
  const { Redis } = require('ioredis');
  return new Redis(redisOptions(options));
}

function connectLimiter(options, points, storeClient = connectRedis(options)) {
  const { RateLimiterRedis } = require('rate-limiter-flexible');
  return new RateLimiterRedis({ storeClient, points, duration: 3600, keyPrefix: NAME });
}

// Each release of a semaphore is one ZREM.
const releases = async (redis) => Number(/cmdstat_zrem:calls=(\d+)/.exec(await redis.info('commandstats'))?.[1] ?? 0);

const tenants = Array.from({ length: TENANTS }, (_, at) => `tenant-${at}`);
const tenantOf = (call) => tenants[call % TENANTS];
const costOf = (call) => 1 + (call % COST_MAX);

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
        const job = await fermata.submit(NAME, { params: { data } });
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

  async 'take-family'(options) {
    const parent = `${NAME}-parent`;
    await connectFermata(options.url).defineQuota(parent, { rate: `tokens=${TOKENS_PER_HOUR}/month` });
    return this['take-tenants'](options, '1m', parent);
  },

  async 'take-tenants'({ url }, window = '1h,style=fixed', parents) {
    const perTenant = { rate: `tokens=${TOKENS_PER_HOUR}/${window}` };
    const quota = await connectFermata(url).defineQuota(NAME, { perTenant, parents });
    let calls = 0;
    return {
      async call() {
        const options = { tenant: tenantOf(calls), cost: { tokens: costOf(calls++) } };
        if (!(await quota.tryTake(options)).ok) throw new Error('the take was denied');
      },
      count: () => starts(url),
    };
  },

  'permit-contended'(options) {
    return this.permit(options, CONTENDED);
  },

  async permit({ url }, { slots = JOBS_MAX, workMs } = {}) {
    const quota = await connectFermata(url).defineQuota(NAME, { max: slots });
    return {
      workMs,
      async call() {
        const permit = await quota.acquire();
        if (workMs) await delay(workMs);
        await permit.release();
      },
      count: async () => (await stats(url)).succeeded,
    };
  },

  async 'permit-metered'({ url }) {
    const tokens = (unit) => `${unit}=${TOKENS_PER_HOUR}/1m`;
    const quota = await connectFermata(url).defineQuota(NAME, {
      max: JOBS_MAX,
      rate: [`${TAKES_PER_HOUR}/1m`, tokens('tokens')],
      perTenant: { rate: tokens('tokens') },
    });
    let calls = 0;
    return {
      async call() {
        const [tenant, actual] = [tenantOf(calls), costOf(calls++)];
        const permit = await quota.acquire({ tenant, cost: { tokens: 2 * actual } });
        permit.settle({ tokens: actual });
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

  async 'consume-tenants'(options, storeClient) {
    const limiter = connectLimiter(options, TOKENS_PER_HOUR, storeClient);
    let calls = 0;
    return {
      call: () => limiter.consume(tenantOf(calls), costOf(calls++)),
      // Redis stores only the points consumed, so derive the number of calls from their costs.
      async count() {
        const rows = await Promise.all(tenants.map((tenant) => limiter.get(tenant)));
        let points = rows.reduce((sum, row) => sum + (row?.consumedPoints ?? 0), 0);
        let paid = 0;
        while (points > 0) points -= costOf(paid++);
        return paid;
      },
    };
  },

  async 'consume-family'(options) {
    const storeClient = connectRedis(options);
    const { call, count } = await this['consume-tenants'](options, storeClient);
    const budget = connectLimiter(options, TOKENS_PER_HOUR, storeClient);
    let calls = 0;
    return { call: () => Promise.all([call(), budget.consume('budget', costOf(calls++))]), count };
  },

  'semaphore-contended'(options) {
    return this.semaphore(options, CONTENDED);
  },

  async 'semaphore-metered'(options) {
    const { Semaphore } = require('redis-semaphore');
    const redis = connectRedis(options);
    const limiter = connectLimiter(options, TOKENS_PER_HOUR, redis);
    let calls = 0;
    return {
      async call() {
        const [keys, actual] = [['tokens', tenantOf(calls)], costOf(calls++)];
        const semaphore = new Semaphore(redis, NAME, JOBS_MAX);
        const estimated = keys.map((key) => limiter.consume(key, 2 * actual));
        await Promise.all([semaphore.acquire(), limiter.consume('calls'), ...estimated]);
        await Promise.all([semaphore.release(), ...keys.map((key) => limiter.reward(key, actual))]);
      },
      count: () => releases(redis),
    };
  },

  async semaphore(options, { slots = JOBS_MAX, workMs } = {}) {
    const { Semaphore } = require('redis-semaphore');
    const redis = connectRedis(options);
    return {
      workMs,
      async call() {
        const semaphore = new Semaphore(redis, NAME, slots);
        await semaphore.acquire();
        if (workMs) await delay(workMs);
        await semaphore.release();
      },
      count: () => releases(redis),
    };
  },

  async consume(options) {
    const limiter = connectLimiter(options, TAKES_PER_HOUR);
    return {
      call: () => limiter.consume('calls'),
      count: async () => (await limiter.get('calls'))?.consumedPoints ?? 0,
    };
  },
};
