// Local servers for the unit tests. The scenarios in clients/tests use real nodes.
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

/** Repeats `check` until it returns something. */
export async function eventually(check) {
  for (const deadline = performance.now() + 20_000; performance.now() < deadline; await sleep(10)) {
    const result = await check();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${check}`);
}

/**
 * Records requests. `respond` returns `[status, body, headers]`, or nothing if it responds itself
 * or not at all.
 */
export async function serve(t, respond) {
  const requests = [];
  const server = createServer(async (incoming, response) => {
    const body = await text(incoming).catch(() => "");
    const { method, url, headers } = incoming;
    const request = { method, url, path: url.split("?")[0], headers, text: body };
    if (/json/.test(headers["content-type"]) && body) request.body = JSON.parse(body);
    requests.push(request);
    const [status, json, extra] = (await respond(request, response)) ?? [];
    if (!status) return;
    response.writeHead(status, { "content-type": "application/json", ...extra });
    response.end(JSON.stringify(json));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const bodies = (suffix) => requests.filter((it) => it.path.endsWith(suffix)).map((it) => it.body);
  return { url: `http://127.0.0.1:${server.address().port}`, requests, bodies };
}

export const HANG = [];
export const problem = (status, code, rest) => [status, { code, detail: code, ...rest }];

/** A node that grants everything, unless `override` returns a response. */
export function node(t, override = () => {}) {
  const attempts = new Map();
  return serve(t, (request, response) => {
    const { path, body } = request;
    const overridden = override(request, response);
    if (overridden) return overridden;
    if (path === "/v1/jobs") {
      const attempt = (attempts.get(body.id) ?? 0) + 1;
      attempts.set(body.id, attempt);
      const start_index = { index: attempt, ordinal: 0 };
      return [201, { id: body.id, state: "active", attempt, cost: body.cost, start_index }];
    }
    if (path === "/v1/cluster/leader") return [200, { leader: { term: 1 } }];
    if (body?.throttled) return [200, { state: "queued" }];
    if (/completed|cancel/.test(path)) return [200, { state: "complete", ended_at: "2027" }];
    return [200, {}];
  });
}
