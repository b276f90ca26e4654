// Local servers for the unit tests. The scenarios in clients/tests use real nodes.
import { subscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

// The tests may themselves run under `fermata exec` or a worker.
delete process.env.FERMATA_ENCLOSING;

/** The client sockets of this thread, as opposed to those of the package's worker thread. */
const ownSockets = new Set();
subscribe("net.client.socket", ({ socket }) => {
  ownSockets.add(socket.on("close", () => ownSockets.delete(socket)));
});

/** Whether this thread is the client of a server's socket. */
export const isOwnSocket = ({ remotePort }) =>
  ownSockets.values().some((it) => it.localPort === remotePort);

/** Repeats `check` until it returns something. */
export async function eventually(check) {
  for (const deadline = performance.now() + 20_000; performance.now() < deadline; await sleep(10)) {
    const result = await check();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${check}`);
}

const bodiesOf = (requests) => (suffix) =>
  requests.filter((it) => it.path.endsWith(suffix)).map((it) => it.body);

/**
 * Records requests. `respond` returns `[status, body, headers]`, or nothing if it responds itself
 * or not at all.
 */
export async function serve(t, respond, common = {}) {
  const requests = [];
  const server = createServer(async (incoming, response) => {
    const body = await text(incoming).catch(() => "");
    const { method, url, headers } = incoming;
    const request = { method, url, path: url.split("?")[0], headers, text: body };
    request.isDirect = isOwnSocket(incoming.socket);
    if (/json/.test(headers["content-type"]) && body) request.body = JSON.parse(body);
    requests.push(request);
    const [status, json, extra] = (await respond(request, response)) ?? [];
    if (!status) return;
    response.writeHead(status, { "content-type": "application/json", ...common, ...extra });
    response.end(JSON.stringify(json));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const sockets = new Set();
  server.on("connection", (socket) => sockets.add(socket));
  const url = `http://127.0.0.1:${server.address().port}`;
  return { url, requests, sockets, bodies: bodiesOf(requests) };
}

export const HANG = [];
export const problem = (status, code, rest) => [status, { code, detail: code, ...rest }];

export const QUEUED = [201, { state: "queued", attempt: 0 }];

/**
 * A node that grants everything, unless `override` returns a response. The items of a batch count
 * as `requests`, and `exchanges` has the HTTP requests. `report(job)` tells the watches of a job.
 */
export async function node(t, override = () => {}, headers = {}) {
  const requests = [];
  const attempts = new Map();
  const watches = new Watches();
  const respond = (request) => {
    const { path, body } = request;
    requests.push(request);
    const overridden = override(request);
    if (overridden && !overridden.fitted) return overridden;
    if (path === "/v1/jobs") {
      const attempt = (attempts.get(body.id) ?? 0) + 1;
      attempts.set(body.id, attempt);
      const start_index = { index: attempt, ordinal: 0 };
      return [201, { id: body.id, state: "active", attempt, start_index, ...overridden }];
    }
    if (path.startsWith("/v1/watches/")) return watches.poll(path, body);
    if (path === "/v1/cluster/leader") return [200, { leader: { term: 1 } }];
    if (body?.tenants) return [200, { failures: [], rates: { unit: [] } }];
    if (body?.throttled) return [200, { state: "queued" }];
    if (/completed|cancel|withdraw/.test(path))
      return [200, { state: "complete", ended_at: "2027" }];
    return [200, { granted: body?.count }];
  };
  const server = await serve(
    t,
    (request) => (request.path === "/v1/batch" ? batch(request, respond) : respond(request)),
    { "fermata-members": "-", ...headers },
  );
  const report = (job) => watches.report(job);
  return { ...server, exchanges: server.requests, requests, bodies: bodiesOf(requests), report };
}

async function batch({ method, headers, body }, respond) {
  const answer = ({ path: url, body, idempotency_key }) => {
    const own = { ...headers, "idempotency-key": idempotency_key };
    return respond({ method, url, path: url.split("?")[0], headers: own, body, isItem: true });
  };
  const answers = await Promise.all(body.requests.map(answer));
  // An answer that an item cannot have is that of the whole batch.
  const whole = answers.find(([status, , headers]) => !status || status === 401 || headers);
  if (whole && whole[0] !== 200) return whole;
  return [200, { responses: answers.map(([status, body]) => ({ status, body })) }, whole?.[2]];
}

class Watches {
  #reached = new Map();
  #watches = new Map();

  poll(id, { new: isNew, start, end, explain = [], remove, wait_ms }) {
    if (isNew) this.#watches.set(id, { jobs: new Set() });
    const watch = this.#watches.get(id);
    watch.respond?.([200, { jobs: [] }]);
    for (const job of remove) watch.jobs.delete(job);
    for (const job of [...start, ...end, ...explain]) watch.jobs.add(job);
    return new Promise((resolve) => {
      watch.respond = resolve;
      this.#flush(watch, wait_ms === 0);
    });
  }

  report(job) {
    this.#reached.set(job.id, job);
    this.#watches.forEach((watch) => this.#flush(watch));
  }

  #flush(watch, isDue) {
    if (!watch.respond) return;
    const ids = [...watch.jobs].filter((id) => this.#reached.has(id) && watch.jobs.delete(id));
    if (!isDue && ids.length === 0) return;
    const jobs = ids.map((id) => this.#reached.get(id));
    const retry_after_ms = Object.fromEntries(jobs.map((it) => [it.id, it.retry_after_ms]));
    watch.respond([200, { jobs, retry_after_ms }]);
    watch.respond = undefined;
  }
}

/** An override that says how it has fitted an estimate, and leaves the grant to the node. */
export const fitting =
  (units, unreserved) =>
  ({ path, body }) => {
    if (path !== "/v1/jobs" || !body.fit) return undefined;
    const isLimited = (unit) => (units[unit] ?? "unlimited") !== "unlimited";
    if (!body.fit.unknown?.some(isLimited)) return { fitted: { units, unreserved } };
    return problem(400, "invalid_request", { field: "fit.unknown" });
  };

/** Gives a node's quotas budgets of tokens and money. */
export const metered = fitting({ tokens: "budget", microusd: "budget" });

/** Leaves out the parts of `tokens` at any depth. */
export const brief = (fields) =>
  JSON.parse(JSON.stringify(fields), (name, it) =>
    /^(in|out)put_tokens$/.test(name) ? undefined : it,
  );
