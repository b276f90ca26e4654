// A caller of scripts/bench/lone. Usage: caller.js take|http PORT
//
// For each line that it reads, it makes one call at a time for a second. It then prints the calls a
// second and its CPU time for each, in microseconds.

import assert from 'node:assert';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';

const [workload, port] = process.argv.slice(2);

function take() {
  const { Fermata } = createRequire(import.meta.url)(process.env.FERMATA_NODE_CLIENT);
  const quota = new Fermata(`127.0.0.1:${port}`).quota('bench');
  return async () => (await quota.tryTake()).ok;
}

function http() {
  const target = { host: '127.0.0.1', port, method: 'POST', path: '/v1/quotas/bench/take' };
  return async () => {
    const headers = { 'content-type': 'application/json', 'idempotency-key': randomUUID() };
    const [response] = await once(request({ ...target, headers }).end('{}'), 'response');
    let body = '';
    await once(response.on('data', (chunk) => (body += chunk)), 'end');
    return JSON.parse(body).quota;
  };
}

const call = { take, http }[workload]();
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
while (!(await lines.next()).done) {
  const [began, cpuBegan] = [performance.now(), process.cpuUsage()];
  let calls = 0;
  for (; performance.now() - began < 1000; calls++) assert(await call());
  const { user, system } = process.cpuUsage(cpuBegan);
  console.log(JSON.stringify([(calls * 1000) / (performance.now() - began), (user + system) / calls]));
}
