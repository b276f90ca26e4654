// What `failOpen` does to running work, and to callers that give up early.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { createServer } from "node:tls";
import { Fermata, LeaseLost } from "fermata-client";
import { eventually, HANG, node, problem, QUEUED, serve } from "./stand-in.mjs";

const NO_LEADER = problem(503, "no_leader");
const LEASE_MS = 2000;

/** A client, and a node whose responses `state.respond` replaces. */
async function setUp(t, options) {
  const state = { respond: () => undefined };
  const cluster = await node(t, (request) => state.respond(request));
  const warnings = [];
  const logger = { warn: (message) => warnings.push(message) };
  const fermata = new Fermata({ url: cluster.url, failOpen: true, logger, ...options });
  const hasWarned = (cause = "not be renewed") =>
    warnings.some((it) => new RegExp(`failing open.*"q".*${cause}`).test(it));
  return { state, cluster, quota: fermata.quota("q"), hasWarned };
}

const aborted =
  (fields) =>
  ({ path }) =>
    path.endsWith("/heartbeat") && problem(409, "final", { job: { state: "aborted", ...fields } });

test("running work", { concurrency: true }, async (t) => {
  const tests = [];
  const add = (name, run) => tests.push(t.test(name, run));

  for (const [name, respond, isLost] of [
    ["only expired", aborted({ reason: "lease_expired" }), false],
    ["was cancelled and expired", aborted({ reason: "lease_expired", cancel: true }), true],
  ]) {
    add(`outlasts an outage, and ${isLost ? "stops" : "goes on"} if its job ${name}`, async (t) => {
      const { state, quota, hasWarned } = await setUp(t);
      const permit = await quota.acquire({ leaseMs: LEASE_MS });
      state.respond = () => NO_LEADER;
      await eventually(hasWarned);
      assert.equal(permit.signal.aborted, false);
      state.respond = respond;
      if (isLost) {
        await eventually(() => permit.signal.reason instanceof LeaseLost);
      } else {
        await eventually(() => hasWarned("expired during an outage"));
        assert.equal(permit.signal.aborted, false);
      }
      await permit.release();
    });
  }

  for (const [name, respond, options] of [
    ["its lease expires without an outage", aborted({ reason: "lease_expired" })],
    ["its key is revoked", () => problem(401, "invalid_request")],
    ["the client does not fail open", () => NO_LEADER, { failOpen: false }],
  ]) {
    add(`stops if ${name}`, async (t) => {
      const { state, quota } = await setUp(t, options);
      const permit = await quota.acquire({ leaseMs: 2 * LEASE_MS });
      state.respond = respond;
      await eventually(() => permit.signal.reason instanceof LeaseLost);
      state.respond = () => undefined;
      await permit.release();
    });
  }

  add("reads its stream to the end while the cluster is silent", async (t) => {
    const { state, quota, hasWarned } = await setUp(t);
    let stream;
    const vendor = await serve(t, (_, response) => void (stream = response).write("first "));
    const response = await quota.fetch("default", { leaseMs: LEASE_MS })(vendor.url);
    state.respond = () => HANG;
    await eventually(hasWarned);
    state.respond = () => undefined;
    stream.end("last");
    assert.equal(await response.text(), "first last");
  });
  await Promise.all(tests);
});

test("outage is measured across calls that give up early", { concurrency: true }, async (t) => {
  const calls = {
    take: (quota, signal) => quota.take({ signal }),
    tryTake: (quota, signal) => quota.tryTake({ signal }),
    run: (quota, signal) => quota.run(() => {}, { signal }),
  };
  const outages = {
    "items fail": ({ method }) => method === "POST" && NO_LEADER,
    "batches fail": () => [...NO_LEADER, {}],
  };
  const check = (call, respond) => async (t) => {
    const { state, quota } = await setUp(t, { unavailableTimeoutMs: 1500 });
    state.respond = respond;
    const passes = () =>
      call(quota, AbortSignal.timeout(300)).then(
        () => true,
        () => false,
      );
    await eventually(passes);
    state.respond = () => undefined;
    await eventually(() => quota.run((permit) => permit.fencingToken));
  };
  await Promise.all(
    Object.entries(calls).flatMap(([name, call]) =>
      Object.entries(outages).map(([how, respond]) =>
        t.test(`${name}, ${how}`, check(call, respond)),
      ),
    ),
  );
});

test("success restarts the measurement", async (t) => {
  const { state, cluster, quota } = await setUp(t, { unavailableTimeoutMs: 2000 });
  const end = performance.now() + 3000;
  let count = 0;
  state.respond = ({ path }) =>
    path.endsWith("/take") && (count++ % 2 ? problem(429, "rate_limited") : NO_LEADER);
  while (performance.now() < end) assert.equal((await quota.tryTake()).ok, false);
  assert.ok(cluster.bodies("/take").length >= 2);
});

test("one call that fails open does not release the queue", async (t) => {
  const { state, cluster, quota } = await setUp(t, { unavailableTimeoutMs: 60_000 });
  state.respond = ({ path }) => path === "/v1/jobs" && QUEUED;
  const waiter = quota.run((permit) => permit.fencingToken);
  await eventually(() => cluster.requests.some(({ body }) => body?.start?.length));
  const [{ id }] = cluster.bodies("/v1/jobs");
  state.respond = ({ path }) => !path.startsWith("/v1/watches/") && NO_LEADER;
  await quota.take({ timeoutMs: 10 });
  state.respond = () => undefined;
  cluster.report({ id, state: "active", attempt: 1, start_index: { index: 7, ordinal: 0 } });
  assert.equal((await waiter).index, 7);
});

/** A self-signed certificate for 127.0.0.1. */
function certificate(t) {
  const directory = mkdtempSync(join(tmpdir(), "fermata-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const [keyFile, file] = ["key.pem", "cert.pem"].map((name) => join(directory, name));
  const options = "-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node";
  const more = ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", keyFile, "-out", file];
  execFileSync("openssl", ["req", ...options.split(" "), ...more], { stdio: "ignore" });
  return { file, key: readFileSync(keyFile), cert: readFileSync(file) };
}

test("a running client does not fail open on a bad certificate", async (t) => {
  const [trusted, other] = [certificate(t), certificate(t)];
  const { port } = new URL((await node(t)).url);
  const sockets = [];
  const server = createServer(trusted, (socket) => {
    sockets.push(socket);
    pipeline(socket, connect(port, "127.0.0.1"), socket, () => {});
  });
  const disconnect = () => sockets.forEach((socket) => socket.destroy());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const stop = () => {
    server.close();
    disconnect();
  };
  t.after(stop);
  const url = `https://127.0.0.1:${server.address().port}`;
  const options = { failOpen: true, unavailableTimeoutMs: 2000, logger: { warn() {} } };
  const quota = new Fermata({ url, caCert: trusted.file, ...options }).quota("q");
  await quota.take();

  server.setSecureContext(other);
  disconnect();
  for (let call = 0; call < 2; call++) await assert.rejects(quota.take(), /TLS handshake failed/);

  // A node that is down is an outage again.
  stop();
  await quota.take();
});
