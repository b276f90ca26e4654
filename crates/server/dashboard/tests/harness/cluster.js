// Real nodes and workers on loopback, with authentication on.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

export const BINARY =
  process.env.FERMATA_BIN ?? join(import.meta.dirname, "../../../../../target/debug/fermata");
export const TIMEOUT_MS = 30_000;

// Runs the exit handlers, which stop the child processes.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** Repeats `check` until it stops throwing. */
export async function eventually(check) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(100);
  }
}

export class Cluster {
  adminKey = randomBytes(32).toString("hex");
  nodes = [];
  #directory = mkdtempSync(join(tmpdir(), "fermata-dashboard-"));
  #children = [];

  constructor() {
    process.on("exit", () => this.stop());
  }

  #spawn(name, args, env) {
    assert(existsSync(BINARY), `${BINARY} not found; build it or set FERMATA_BIN`);
    const log = openSync(join(this.#directory, `${name}.log`), "a");
    const child = spawn(BINARY, args, {
      env: { PATH: process.env.PATH, ...env },
      stdio: ["ignore", log, log],
    });
    closeSync(log);
    this.#children.push(child);
    return child;
  }

  /** `flagsOf` has further flags by node ID. */
  async start({ size = 3, flags = [], flagsOf = {}, auth = true, env = {} } = {}) {
    for (let id = 1; id <= size; id++) {
      const data = join(this.#directory, `node-${id}`);
      const origin = id === 1 ? "--bootstrap" : `--join=${this.nodes[0].peer}`;
      const child = this.#spawn(
        `node-${id}`,
        [
          "serve",
          `--id=${id}`,
          `--data=${data}`,
          `--ready-file=${data}.json`,
          "--listen=127.0.0.1:0",
          "--peer-listen=127.0.0.1:0",
          "--profile=standard",
          origin,
          ...flags,
          ...(flagsOf[id] ?? []),
        ],
        auth ? { ...env, FERMATA_BOOTSTRAP_KEY: this.adminKey } : env,
      );
      const ready = await eventually(() => {
        assert(
          existsSync(`${data}.json`),
          `node ${id} is not ready:\n${readFileSync(`${data}.log`)}`,
        );
        return JSON.parse(readFileSync(`${data}.json`));
      });
      this.nodes.push({ id, child, url: ready.client_url, peer: ready.peer_address });
    }
    await eventually(async () => {
      const { nodes } = await this.api("GET", "cluster");
      assert.equal(nodes.filter((node) => node.voter).length, size);
    });
  }

  async worker(id, script, flags = ["--max-jobs=8"]) {
    const url = this.nodes.map((node) => node.url).join();
    this.#spawn(
      id,
      ["worker", `--server=${id}`, `--url=${url}`, ...flags, "--", "sh", "-c", script],
      { FERMATA_API_KEY: this.adminKey },
    );
    await eventually(async () => assert((await this.api("GET", `servers/${id}`)).online));
  }

  /** Sends a request as the administrator, and repeats it during an election. */
  async text(method, path, body) {
    const headers = {
      Authorization: `Bearer ${this.adminKey}`,
      "Content-Type": "application/json",
    };
    if (/^jobs$|\/(charge|credits)$/.test(path)) {
      headers["Idempotency-Key"] = randomBytes(8).toString("hex");
      if (!body?.id && !body?.jobs) headers.Prefer = "generated-ids";
    }
    const { ok, text } = await eventually(async () => {
      const response = await fetch(`${this.nodes[0].url}/v1/${path}`, {
        method,
        headers,
        body: typeof body === "object" ? JSON.stringify(body) : body,
      });
      const text = await response.text();
      assert.notEqual(response.status, 503, text);
      return { ok: response.ok, text };
    });
    assert(ok, `${method} ${path}: ${text}`);
    return text;
  }

  async api(method, path, body) {
    return JSON.parse((await this.text(method, path, body)) || "null");
  }

  /** Runs a command as the administrator, and returns its output. */
  cli(...args) {
    const env = { FERMATA_URL: this.nodes[0].url, FERMATA_API_KEY: this.adminKey };
    return execFileSync(BINARY, args, {
      env,
      encoding: "utf8",
      stdio: "pipe",
      timeout: TIMEOUT_MS,
    });
  }

  /** Defines an event with a `job` limit and a queue. */
  event(id, limit, fields) {
    return this.api("PUT", `events/${id}`, {
      limits: [
        { type: "job", ...limit },
        { type: "queue", amount: 1000 },
      ],
      ...fields,
    });
  }

  submit(event, count = 1, fields) {
    return this.api("POST", "jobs", { jobs: Array(count).fill({ event, ...fields }) });
  }

  async key(id, role, fields) {
    const secret = `fermata_${randomBytes(32).toString("hex")}`;
    await this.api("POST", "keys", { id, role, secret, ...fields });
    return secret;
  }

  roles() {
    return eventually(async () => {
      const status = await this.api("GET", "cluster");
      const leader = this.nodes.find((node) => node.id === status.leader);
      assert(leader, "no leader");
      return { leader, follower: this.nodes.find((node) => node !== leader) };
    });
  }

  async kill(node) {
    this.nodes = this.nodes.filter((other) => other !== node);
    node.child.kill("SIGKILL");
    await once(node.child, "exit");
  }

  stop() {
    for (const child of this.#children) child.kill("SIGKILL");
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
