// The BullMQ side of scripts/bench/all. Takes its options as one JSON argument (see
// tests/examples/bench_all/bullmq.rs) and prints the result as JSON.

import { setTimeout as delay } from 'node:timers/promises';
import { Queue, Worker } from 'bullmq';

const { host, port, data, clients, batch, worker, warmUpMs, measureMs } = JSON.parse(process.argv[2]);
const connection = { host, port };
const result = { errors: 0 };
let succeeded = 0;

function recordError(error) {
  result.errors++;
  result.firstError ??= String(error);
}

async function repeat(operation) {
  for (;;) {
    try {
      await operation();
    } catch (error) {
      recordError(error);
    }
  }
}

// Returns an operation that only adds jobs.
function enqueue(queue) {
  const jobs = Array.from({ length: batch }, () => ({ name: 'job', data }));
  return async () => {
    await (batch === 1 ? queue.add('job', data) : queue.addBulk(jobs));
    succeeded += batch;
  };
}

// Starts a worker, and returns an operation that adds a job once the backlog has room.
async function cycle(queue) {
  let room = worker.backlogMax;
  const waiting = [];
  const release = async () => {
    if (waiting.length > 0) waiting.shift()();
    else room++;
  };
  const consumer = new Worker(queue.name, release, { connection, concurrency: worker.concurrency });
  consumer.on('completed', () => succeeded++);
  consumer.on('failed', (_, error) => recordError(error));
  consumer.on('error', recordError);
  await consumer.waitUntilReady();
  return async () => {
    if (room > 0) room--;
    else await new Promise((resolve) => waiting.push(resolve));
    await queue.add('job', data);
  };
}

const queue = new Queue('bench', { connection });
queue.on('error', recordError);
await queue.waitUntilReady();
const operation = worker ? await cycle(queue) : enqueue(queue);
for (let client = 0; client < clients; client++) repeat(operation);

await delay(warmUpMs);
const before = succeeded;
const began = performance.now();
await delay(measureMs);
result.perSecond = ((succeeded - before) * 1000) / (performance.now() - began);
process.stdout.write(JSON.stringify(result), () => process.exit(0));
