// The Node.js load generator of scripts/bench/all. See --help.

import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { workloads } from './workloads.js';

const USAGE = `Usage: node load.js WORKLOAD URL [OPTION...]

Repeats one call and prints the result as JSON. It leaves its data behind, so use a scratch server.

Workloads for fermata (http://HOST:PORT):
  submit       submit(), into a queue
  take         tryTake() from a fixed window
  take-tenants the same from the windows of 1,009 tenants, with varying costs
  take-family  the same with sliding rates, under a parent with a monthly budget
  permit       acquire(), then release()
  permit-contended
               the same with 20 slots, each held for 50 ms
  permit-metered
               a permit with a tenant, a cost, three sliding rates and settle()
Workloads for Redis (redis://HOST:PORT):
  add          BullMQ's add(), or addBulk() with --batch
  consume      rate-limiter-flexible's consume() from a fixed window
  consume-tenants
               the same with the keys and costs of take-tenants
  consume-family
               the same, and at the same time from one shared window
  semaphore    redis-semaphore's acquire(), then release()
  semaphore-contended
               the same with 20 slots, each held for 50 ms
  semaphore-metered
               a semaphore with consume() from three fixed windows, and reward() to two of them

Options:
  --clients N        calls in flight (default 256)
  --rate N           calls per second. Latency then counts from the scheduled time.
  --warm-up S        seconds before the measurement (default 1)
  --seconds S        length of the measurement (default 5)
  --batch N          jobs per call of add (default 1)
  --data JSON        a job's params or data (default: 200 bytes)
  --auto-pipelining  turns on ioredis's enableAutoPipelining

Environment:
  FERMATA_NODE_CLIENT  directory of a built fermata-client (default: clients/typescript)`;

// How long after the end a late call of a fixed rate is still sent.
const LATE_MS_MAX = 1000;

function usageError(message) {
  console.error(`load.js: ${message}; see --help`);
  process.exit(2);
}

function parseOptions() {
  const text = (value) => ({ type: 'string', default: value });
  const flag = { type: 'boolean', default: false };
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      clients: text('256'),
      rate: text('0'),
      'warm-up': text('1'),
      seconds: text('5'),
      batch: text('1'),
      data: text(JSON.stringify('x'.repeat(198))),
      'auto-pipelining': flag,
      help: flag,
    },
  });
  if (values.help) {
    console.log(USAGE);
    process.exit(0);
  }
  const [workload, url] = positionals;
  if (positionals.length !== 2 || !Object.hasOwn(workloads, workload)) {
    throw new Error(`expected one of ${Object.keys(workloads).join(', ')}, and a URL`);
  }
  const integer = (name, min) => {
    if (/^\d+$/.test(values[name]) && Number(values[name]) >= min) return Number(values[name]);
    throw new Error(`--${name}: got '${values[name]}', expected an integer of at least ${min}`);
  };
  return {
    workload,
    url,
    clients: integer('clients', 1),
    rate: integer('rate', 0),
    warmUpMs: integer('warm-up', 0) * 1000,
    measureMs: integer('seconds', 1) * 1000,
    batch: integer('batch', 1),
    data: JSON.parse(values.data),
    autoPipelining: values['auto-pipelining'],
  };
}

// The same loop as in ../python/load.py.
async function run({ call, count, items = 1, workMs = 0 }, { clients, rate, warmUpMs, measureMs }) {
  const result = { succeeded: 0, errors: 0, longest_wait_ms: 0 };
  const latencies = [];
  const countBefore = await count();
  const began = performance.now();
  const from = began + warmUpMs;
  const until = from + measureMs;
  let scheduled = 0;
  let measured = 0;

  function fail(error) {
    result.errors++;
    result.first_error ??= String(error);
  }

  async function client() {
    // One clock reading for each call, since a peer's call takes under 10 µs.
    for (let end = performance.now(); ; ) {
      let start = end;
      if (rate > 0) {
        const due = began + (scheduled++ * 1000) / rate;
        if (due >= until) return;
        if (start > until + LATE_MS_MAX) return fail('the rate is not sustained');
        if (due > start) await delay(due - start);
        // A timer can fire early.
        start = Math.min(due, performance.now());
      } else if (start >= until) return;
      try {
        await call();
      } catch (error) {
        fail(error);
        end = performance.now();
        continue;
      }
      end = performance.now();
      result.succeeded += items;
      result.longest_wait_ms = Math.max(result.longest_wait_ms, end - start - workMs);
      if (end >= from && end < until) measured += items;
      if (start >= from) latencies.push(end - start);
    }
  }

  const cpuBefore = process.cpuUsage();
  await Promise.all(Array.from({ length: clients }, client));
  const cpu = process.cpuUsage(cpuBefore);
  const sorted = Float64Array.from(latencies).sort();
  return {
    per_second: (measured * 1000) / measureMs,
    p50_ms: sorted[Math.floor(sorted.length * 0.5)],
    p99_ms: sorted[Math.floor(sorted.length * 0.99)],
    cpu_us_each: (cpu.user + cpu.system) / result.succeeded,
    server_count: (await count()) - countBefore,
    ...result,
  };
}

let options;
try {
  options = parseOptions();
} catch (error) {
  usageError(error.message);
}
const result = await run(await workloads[options.workload](options), options);
process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
