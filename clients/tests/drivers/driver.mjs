// The scenario driver of the TypeScript client. The README describes the protocol.
import { fork } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Fermata } from "fermata-client";

class WorkError extends Error {}
class Cancelled extends Error {}

const ms = (seconds) => (seconds == null ? undefined : seconds * 1000);
const seconds = (ms) => (ms === undefined ? null : ms / 1000);
const reply = (value) => console.log(JSON.stringify(value));

const options = JSON.parse(process.argv[2]);
const fermata = new Fermata({
  failOpen: options.fail_open,
  unavailableTimeoutMs: ms(options.unavailable_timeout_s),
});
const sdkClients = new Map();
let lines;
let current;
let spawned = [];
let isStopped = false;

const chargeOptions = ({ cost, tenant }) => ({ cost, tenant });
const takeOptions = (command) => ({
  ...chargeOptions(command),
  priority: command.priority,
  timeoutMs: ms(command.timeout_s),
  signal: current.signal,
});
const permitOptions = (command) => ({
  ...takeOptions(command),
  leaseMs: ms(command.lease_s),
  borrow: command.borrow,
});
const permitReply = ({ id, fencingToken = null }) => ({ id, fencing_token: fencingToken });
const jobReply = ({ id, state, result, deduplicated, retryOf, retriedAs, ...job }) => ({
  id,
  state,
  result,
  deduplicated: deduplicated || undefined,
  repeated: job.repeated || undefined,
  retry_of: retryOf,
  retried_as: retriedAs,
  replaced_by: job.replacedBy,
  warnings: job.warnings?.length ? job.warnings : undefined,
});

const operations = {
  async define({ quota, max, queue, rate, units, plans }) {
    await fermata.defineQuota(quota, { max, queue, rate, units, plans });
  },
  declare({ quota, rate, parents, plans, follow_vendor, units }) {
    fermata.quota(quota, { rate, parents, plans, followVendor: follow_vendor, units });
  },
  assign({ quota: name, tenant, plan }) {
    const quota = fermata.quota(name);
    return plan ? quota.assignPlan(tenant, plan) : quota.unassignPlan(tenant);
  },
  async assignment({ quota: name, tenant, plan, starts_on, replace }) {
    const quota = fermata.quota(name);
    if (plan === undefined && starts_on === undefined) return quota.unassign(tenant);
    const options = { plan, startsOn: starts_on, replace };
    const { startsOn, ...rest } = await quota.assign(tenant, options);
    return { ...rest, starts_on: startsOn };
  },
  async tenant({ quota, tenant }) {
    const { planQuota, startsOn, limits, ...rest } = await fermata.quota(quota).tenant(tenant);
    const renamed = limits.map((limit) => ({ ...limit, resets_at: limit.resetsAt }));
    return { ...rest, plan_quota: planQuota, starts_on: startsOn, limits: renamed };
  },
  credit: ({ quota, rate, tenant, note, idempotency_key }) =>
    fermata.quota(quota).credit(rate, { tenant, note, idempotencyKey: idempotency_key }),
  clear_credits: ({ quota, rate, tenant }) => fermata.quota(quota).clearCredits(rate, { tenant }),
  usage: ({ quota, month, by }) => fermata.quota(quota).usage({ month, by }),
  backoff: ({ quota, seconds, tenant }) => fermata.quota(quota).backoff(ms(seconds), { tenant }),
  permit: (command) =>
    fermata.quota(command.quota).run(async (permit) => {
      reply(permitReply(permit));
      const leave = await serve(permit);
      if (leave?.settle) permit.settle(leave.settle);
      if (leave?.raise) throw new WorkError("the work failed");
    }, permitOptions(command)),
  use: (command) => fermata.quota(command.quota).run(permitReply, permitOptions(command)),
  nested({ quota, url, inner = [], ...command }) {
    const controller = current;
    return fermata.quota(quota).run(async (permit) => {
      if (url) await (await fetch(url)).arrayBuffer();
      const replies = await Promise.all(inner.map((each) => execute(each, controller)));
      return { ...permitReply(permit), inner: replies };
    }, permitOptions(command));
  },
  spawn({ calls }) {
    isStopped = false;
    spawned = calls.map((command) => {
      const call = { controller: new AbortController(), result: null };
      void execute(command, call.controller).then((result) => (call.result = result));
      return call;
    });
  },
  results: () => ({ results: spawned.map((call) => call.result) }),
  abort({ calls }) {
    for (const index of calls) spawned[index].controller.abort(new Cancelled());
  },
  async repeat({ call }) {
    let count = 0;
    for (; !isStopped; count++) await operations[call.op](call);
    return { count };
  },
  stop() {
    isStopped = true;
  },
  acquire: async (command) =>
    permitReply(await fermata.quota(command.quota).acquire(permitOptions(command))),
  lost: (_, permit) => ({ lost: permit.signal.aborted }),
  block({ seconds }) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms(seconds));
  },
  async fork({ quota, linger_s }) {
    const childOptions = JSON.stringify({ ...options, child: { quota, linger_s } });
    const stdio = ["ignore", "ignore", "inherit", "ipc"];
    const child = fork(process.argv[1], [childOptions], { stdio });
    return { pid: child.pid, exit_code: linger_s ? null : (await once(child, "exit"))[0] };
  },
  exit: () => process.exit(0),
  take: (command) => fermata.quota(command.quota).take(takeOptions(command)),
  async try_take(command) {
    const { ok, retryAfterMs } = await fermata.quota(command.quota).tryTake(chargeOptions(command));
    return { ok, retry_after_s: seconds(retryAfterMs) };
  },
  async take_result(command) {
    const take = await fermata.quota(command.quota).tryTake(chargeOptions(command));
    return { rate: [take.ok, take.unit, take.limit, take.remaining], s: seconds(take.resetAfterMs) };
  },
  charge: (command) => fermata.quota(command.quota).charge(chargeOptions(command)),
  submit: async ({ event, id, params, dedup_key, replace, tenant, limits, workflow, ...rest }) => {
    const options = { id, params, dedupKey: dedup_key, replace, tenant, limits, workflow };
    const [delayMs, delayMaxMs] = [rest.delay, rest.delay_max].map((s) => s && s * 1000);
    return jobReply(await fermata.submit(event, { ...options, delayMs, delayMaxMs }));
  },
  wait_job: async ({ id }) => jobReply(await (await fermata.job(id)).wait(current)),
  cancel_job: async ({ id }) => jobReply(await (await fermata.job(id)).cancel()),
  promote_job: async ({ id, priority }) =>
    jobReply(await (await fermata.job(id)).promote({ priority })),
  retry_job: async ({ id }) => jobReply(await (await fermata.job(id)).retry()),
  chat: async (command) => ({ text: await chat(command) }),
  async http({ preset, url, api_key, body, quota, tenant, timeout_s, reserve_max, ...rest }) {
    const prices = JSON.parse(JSON.stringify(rest.prices).replaceAll("_input", "Input"));
    const options = { quota, tenant, prices, timeoutMs: ms(timeout_s), reserveMax: reserve_max };
    // The timer starts with the request, so that it leaves out the wait for a permit.
    const timed = (url, init) =>
      fetch(url, { ...init, signal: AbortSignal.timeout(ms(rest.response_timeout_s)) });
    if (rest.response_timeout_s) options.fetch = timed;
    const post = body && { method: "POST", body: JSON.stringify(body) };
    const init = { ...post, headers: { "x-api-key": api_key } };
    const response = await fermata.fetch(preset, options)(url, init);
    const retry_after = response.headers.get("retry-after");
    return { status: response.status, text: await response.text(), retry_after };
  },
  async load({ calls, seconds }) {
    await Promise.all(calls.map(sdkClient));
    const end = performance.now() + ms(seconds);
    const result = { ok: 0, errors: {} };
    const count = ({ constructor: { name } }) =>
      (result.errors[name] = (result.errors[name] ?? 0) + 1);
    const repeat = async (call) => {
      while (performance.now() < end) await chat(call).then(() => result.ok++, count);
    };
    await Promise.all(calls.map(repeat));
    return result;
  },
  async requests({ quota, url, preset = "default", method = "POST", ...load }) {
    const { callers = 1, calls = 1, seconds = 0 } = load;
    const fetch = fermata.fetch(preset, { quota });
    const end = performance.now() + ms(seconds);
    const statuses = {};
    const repeat = async () => {
      for (let sent = 0; sent < calls || performance.now() < end; sent++) {
        const response = await fetch(url, { method });
        await response.text();
        statuses[response.status] = (statuses[response.status] ?? 0) + 1;
      }
    };
    await Promise.all(Array.from({ length: callers }, repeat));
    return statuses;
  },
};

async function sdkClient(call) {
  const { sdk, base_url, api_key, quota, tenant, timeout_s, price, tenant_accounts } = call;
  const options = { tenant, timeoutMs: ms(timeout_s) };
  if (price) options.prices = { "*": { input: price } };
  if (tenant_accounts) options.tenantAccounts = true;
  const { default: Sdk } = await import(sdk === "openai" ? "openai" : "@anthropic-ai/sdk");
  const key = JSON.stringify([sdk, base_url, api_key, quota, options]);
  if (!sdkClients.has(key)) {
    const limit = quota ? { fetch: fermata.quota(quota).fetch(sdk, options) } : { maxRetries: 0 };
    sdkClients.set(key, new Sdk({ baseURL: base_url, apiKey: api_key, ...limit }));
  }
  return sdkClients.get(key);
}

async function chat(call) {
  const { sdk, prompt, max_tokens, stream } = call;
  const client = await sdkClient(call);
  const messages = [{ role: "user", content: prompt }];
  const request = { model: "test", messages, max_tokens, stream };
  const { signal } = current;
  const isOpenAi = sdk === "openai";
  if (isOpenAi && stream) request.stream_options = { include_usage: true };
  const endpoint = isOpenAi ? client.chat.completions : client.messages;
  const response = await endpoint.create(request, { signal });
  if (!stream) return isOpenAi ? response.choices[0].message.content : response.content[0].text;
  let text = "";
  for await (const event of response) {
    text += (isOpenAi ? event.choices[0]?.delta.content : event.delta?.text) ?? "";
  }
  return text;
}

/** Returns the reply to a command. */
async function execute(command, controller, permit) {
  current = controller;
  try {
    return (await operations[command.op](command, permit)) ?? {};
  } catch (thrown) {
    const error = controller.signal.reason ?? thrown;
    const { message, status, code, field, retryAfterMs } = error;
    const retry_after_s = seconds(retryAfterMs) ?? undefined;
    return { error: error.constructor.name, message, status, code, field, retry_after_s };
  }
}

/** Runs commands until the input ends, or until `leave`, which it returns. */
async function serve(permit) {
  for (let line; !(line = await lines.next()).done;) {
    const command = JSON.parse(line.value);
    if (command.op === "leave") return command;
    reply(await execute(command, new AbortController(), permit));
  }
}

if (options.child) {
  await fermata.quota(options.child.quota).run(() => {});
  await sleep(ms(options.child.linger_s ?? 0));
} else {
  process.on("SIGUSR2", () => current?.abort(new Cancelled()));
  lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  reply({ ready: true });
  await serve();
}
