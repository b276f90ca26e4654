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

// Each add returns once the primary and a replica have synced it.
async function addReplicated() {
  const { Queue } = require('bullmq');
  const { Redis } = require('ioredis');
  const connection = new Redis(redisOptions({ url }));
  const queue = new Queue(NAME, { connection });
  await queue.waitUntilReady();
  // BullMQ cannot add a command to its own, so this appends WAITAOF to the write that sends its script.
  const send = connection.sendCommand.bind(connection);
  let synced;
  connection.sendCommand = (command, stream) => {
    if (!command.name.startsWith('eval')) return send(command, stream);
    connection.stream.cork();
    const reply = send(command, stream);
    // A replica that reads the job and WAITAOF's request for its offset together reports the offset before its
    // sync, and the next one up to a second later. WAIT delays that request until the replica has the job.
    connection.call('wait', 1, 0);
    synced = connection.call('waitaof', 1, 1, 0);
    connection.stream.uncork();
    return reply;
  };
  return async (data) => {
    synced = undefined;
    await queue.add(NAME, data);
    const [primaries, replicas] = await synced;
    assert(primaries === 1 && replicas >= 1);
  };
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
  'bullmq-replicated': { submit: addReplicated },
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
