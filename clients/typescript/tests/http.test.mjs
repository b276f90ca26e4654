// The framings and faults of HTTP that proxies cause, in both threads.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Fermata } from "fermata-client";
import { eventually, isOwnSocket } from "./stand-in.mjs";

const JOB = { id: "j", state: "complete", code: 0, description: "größer €", ended_at: "2027" };
/** In Latin-1, as are the responses below. It serves for a job and for a batch. */
const BODY = Buffer.from(
  JSON.stringify({ ...JOB, responses: [{ status: 200, body: JOB }] }),
).toString("latin1");
const OK = "HTTP/1.1 200 OK\r\nFermata-Members: -\r\n";
const SIZED = `Content-Length: ${BODY.length}\r\n\r\n${BODY}`;
const CHUNKED = `${OK}Transfer-Encoding: Chunked\r\n\r\n`;
const chunk = (data, extension = "") => `${data.length.toString(16)}${extension}\r\n${data}\r\n`;
/** Inside a character. */
const SPLIT = BODY.indexOf("gr") + 3;
const CHUNKS = chunk(BODY.slice(0, SPLIT), ";a=b") + chunk(BODY.slice(SPLIT));

/** Responds with `proxy.text`, in pieces of `proxy.step` bytes, and closes if `proxy.closes`. */
async function rawServer(t) {
  const proxy = { text: OK + SIZED, step: Infinity, closes: false, requests: [] };
  const sockets = new Set();
  const server = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket.on("error", () => {}));
    socket.on("data", async (request) => {
      if (request.includes("/v1/cluster/leader")) return socket.destroy();
      proxy.requests.push({ socket, isDirect: isOwnSocket(socket) });
      const { text, step, closes } = proxy;
      for (let at = 0; at < text.length; at += step) {
        if (at > 0) await nextTurn();
        socket.write(text.slice(at, at + step), "latin1");
      }
      if (closes) socket.end();
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => (server.close(), sockets.forEach((socket) => socket.destroy())));
  return Object.assign(proxy, { url: `http://127.0.0.1:${server.address().port}` });
}

const FRAMINGS = {
  "a length": { text: OK + SIZED, isKept: true },
  chunks: { text: `${CHUNKED}${CHUNKS}0\r\n\r\n`, isKept: true },
  "chunks and a trailer": { text: `${CHUNKED}${CHUNKS}00\r\nA: b\r\n\r\n`, isKept: true },
  "interim responses": {
    text: `HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103\r\nContent-Length: 1\r\n\r\n${OK}${SIZED}`,
    isKept: true,
  },
  "connection: close": { text: `${OK}Connection: TE, Close\r\n${SIZED}` },
  "a short keep-alive": { text: `${OK}Keep-Alive: timeout=1\r\n${SIZED}` },
  "HTTP/1.0": { text: OK.replace("1.1", "1.0") + SIZED },
  "no length": { text: `${OK}\r\n${BODY}`, closes: true },
};

for (const [name, { isKept = false, ...framing }] of Object.entries(FRAMINGS)) {
  test(`worker thread reads a response with ${name}`, async (t) => {
    const proxy = await rawServer(t);
    const client = new Fermata(proxy.url);
    for (const step of [Infinity, 1]) {
      Object.assign(proxy, framing, { step });
      assert.equal((await client.job("j")).description, JOB.description);
    }
    const [first, second, ...repeats] = proxy.requests;
    assert.deepEqual([first.socket === second.socket, repeats], [isKept, []]);
  });

  test(`direct connection reads a response with ${name}`, async (t) => {
    const proxy = await rawServer(t);
    const client = new Fermata(proxy.url);
    await eventually(async () => (await client.submit("a")) && proxy.requests.at(-1).isDirect);
    Object.assign(proxy, framing, { step: 7, requests: [] });
    assert.equal((await client.submit("a")).description, JOB.description);
    assert.deepEqual(
      proxy.requests.map((it) => it.isDirect),
      [true],
    );
  });
}

test("surplus data is never taken for the next response", async (t) => {
  const proxy = await rawServer(t);
  const client = new Fermata(proxy.url);
  proxy.text += "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";
  for (let count = 0; count < 2; count++) assert.ok((await client.job("j")).succeeded);
  assert.notEqual(proxy.requests[0].socket, proxy.requests[1].socket);
});

test("response that cannot have a body ends with its headers", async (t) => {
  const proxy = await rawServer(t);
  proxy.text = "HTTP/1.1 204 No Content\r\n\r\n";
  await assert.rejects(new Fermata(proxy.url).job("j"), { code: "unexpected_response" });
});

const FAULTS = {
  "another protocol": ["SSH-2.0-OpenSSH\r\n", /not HTTP/],
  "an upgrade": ["HTTP/1.1 101 Switching Protocols\r\n\r\n", /no usable status/],
  "a negative length": [`${OK}Content-Length: -1\r\n\r\n`, /not one number/],
  "two lengths": [`${OK}Content-Length: 1\r\n${SIZED}`, /not one number/],
  "a length and chunks": [`${OK}Transfer-Encoding: chunked\r\n${SIZED}`, /both/],
  "another coding": [`${OK}Transfer-Encoding: gzip, chunked\r\n\r\n`, /not chunked/],
  "a chunk without a size": [`${CHUNKED}-1\r\n`, /has no size/],
  "an overlong chunk": [`${CHUNKED}1\r\nab\r\n`, /longer than its size/],
  "a truncated body": [(OK + SIZED).slice(0, -1), /closed before the response/],
  "no last chunk": [CHUNKED + CHUNKS, /closed before the response/],
  "endless headers": [`${OK}A: ${"a".repeat(70_000)}`, /headers are too large/],
  "an endless body": [`${OK}\r\n${"a".repeat(17 << 20)}`, /response is too large/],
};

for (const [name, [text, message]] of Object.entries(FAULTS)) {
  test(`response with ${name} is a failure`, async (t) => {
    const proxy = Object.assign(await rawServer(t), { text, closes: true });
    // The shortest timeout gives up after the first failure.
    const client = new Fermata({ url: proxy.url, unavailableTimeoutMs: 0 });
    await assert.rejects(client.job("j"), { name: "Unavailable", message });
  });
}
