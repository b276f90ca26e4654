// The Node.js caller of scripts/bench/everyday. Usage: caller.js SYSTEM WORKLOAD URL
//
// Each line of its input is a JSON object with the jobs' `params`, and either `seconds` or `calls`. It
// makes one call at a time for those seconds, or all those calls at once to fill a queue. It then prints
// the calls, the time and its CPU time as JSON.

import assert from 'node:assert';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { connectFermata, connectQueue, redisOptions, workloads } from './workloads.js';

const NAME = 'drain';

const require = createRequire(import.meta.url);
const [system, workload, url] = process.argv.slice(2);

const fromLoad = (name) => async () => (await workloads[name]({ url })).call;

function submitAndWait(event) {
  const fermata = connectFermata(url);
  return async (params) => {
    const job = await fermata.submit(event, { params });
    assert((await job.wait()).succeeded);
  };
}

async function connectEvents() {
  const { QueueEvents } = require('bullmq');
  const events = new QueueEvents(NAME, { connection: redisOptions({ url }) });
  await events.waitUntilReady();
  return events;
}

async function addFlowAndWait(flow) {
  const { FlowProducer } = require('bullmq');
  const flows = new FlowProducer({ connection: redisOptions({ url }) });
  const events = await connectEvents();
  return async (data) => (await flows.add(flow(data))).job.waitUntilFinished(events);
}

// Each returns its call.
const callers = {
  node: {
    submit() {
      const fermata = connectFermata(url);
      return (params) => fermata.submit(NAME, { params });
    },
    wait: () => submitAndWait(NAME),
    chain: () => submitAndWait('chain'),
    'fan-out': () => submitAndWait('fan-out'),
    take: fromLoad('take'),
    permit: fromLoad('permit'),
  },
  bullmq: {
    async submit() {
      const queue = await connectQueue({ url }, NAME);
      return (data) => queue.add(NAME, data);
    },
    async wait() {
      const [add, events] = [await this.submit(), await connectEvents()];
      return async (data) => (await add(data)).waitUntilFinished(events);
    },
    chain() {
      // A parent runs after its child.
      const flow = (data, steps) => ({
        name: NAME,
        queueName: NAME,
        data,
        children: steps > 1 ? [flow(data, steps - 1)] : undefined,
      });
      return addFlowAndWait((data) => flow(data, data.steps));
    },
    'fan-out': () =>
      addFlowAndWait((data) => ({
        name: 'summary',
        queueName: NAME,
        data,
        children: Array.from({ length: data.children }, () => ({ name: NAME, queueName: NAME })),
      })),
  },
  'rate-limiter-flexible': { take: fromLoad('consume') },
  'redis-semaphore': { permit: fromLoad('semaphore') },
};

const call = await callers[system][workload]();
for await (const line of createInterface({ input: process.stdin })) {
  let { params, seconds = 0, calls = 0 } = JSON.parse(line);
  const [began, cpuBegan] = [performance.now(), process.cpuUsage()];
  const elapsed = () => (performance.now() - began) / 1000;
  await Promise.all(Array.from({ length: calls }, () => call(params)));
  for (; elapsed() < seconds; calls++) await call(params);
  const cpu = process.cpuUsage(cpuBegan);
  console.log(JSON.stringify({ calls, seconds: elapsed(), cpu_seconds: (cpu.user + cpu.system) / 1e6 }));
}
