// The entry point `fermata-client/testing`: a private, real node for a test.
/// <reference lib="esnext.disposable" preserve="true" />
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { accessSync, constants, statSync } from "node:fs";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { delimiter, resolve } from "node:path";
import { runInThisContext } from "node:vm";
// The build leaves this import as it is, so that each class exists once.
import { checkNoOptions } from "./base/options";
import { enableRouting, type Route, routedTasks, type Routing } from "./base/routing";
import { ApiError, Fermata, FermataError } from "./index.js";

/** The shell script that runs and removes a node, which the build inserts. */
declare const NODE_SCRIPT: string;

const INSTALL_HINT = "see docs/reference/install.md in the fermata repository";
/** Child processes must not bring the developer's settings to the test node. */
const HIDDEN = ["URL", "API_KEY", "API_KEY_FILE", "CA_CERT", "DEADLINE_S", "ENCLOSING"].map(
  (name) => `FERMATA_${name}`,
);
const CONFIGURES_NODE = /^FERMATA_|^OTEL_|_PROXY$|^NOTIFY_SOCKET$/i;

export interface TestNode extends AsyncDisposable {
  readonly url: string;
  /** A client of this node. */
  readonly client: Fermata;
  /** Ends the node, removes its data and restores the environment. Further calls do nothing. */
  stop(this: void): Promise<void>;
}

/**
 * Starts a private node. Until it stops, clients without a URL and child processes use it.
 * It gets the quotas that such clients defined on earlier nodes, with no usage, and the events
 * of their tasks, without schedules.
 */
export function startNode(): Promise<TestNode>;
export async function startNode(options?: unknown): Promise<TestNode> {
  checkNoOptions(options);
  const { url, end } = await run(findBinary());
  const routing = enableRouting();
  const route = { url, id: randomUUID() };
  addRoute(routing, route);
  let stopped: Promise<void> | undefined;
  const stop = () => {
    if (stopped) return stopped;
    removeRoute(routing, route);
    const cleanups = routing.cleanups?.splice(0) ?? [];
    return (stopped = Promise.allSettled(cleanups.map((cleanup) => cleanup())).then(end));
  };
  try {
    const client = new Fermata(url);
    for (const [name, definition] of routing.definitions) {
      await client.defineQuota(name, definition);
    }
    await createTaskEvents();
    return { url, client, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function createTaskEvents(): Promise<void> {
  const tasks = [...routedTasks()].filter(([, { isFromTest }]) => !isFromTest);
  for (const [registry, own] of Map.groupBy(tasks, ([, task]) => task.registry)) {
    await registry.create(own.map(([name]) => name)).catch((error) => {
      // The test may have yet to define a task's quota. A submission or a worker tries again.
      if (!(error instanceof ApiError)) throw error;
    });
  }
}

function addRoute(routing: Routing, route: Route): void {
  if (routing.routes.push(route) === 1) {
    routing.hidden = Object.fromEntries(HIDDEN.map((name) => [name, process.env[name]]));
  }
  setVariables({ FERMATA_URL: route.url });
}

function removeRoute(routing: Routing, route: Route): void {
  routing.routes.splice(routing.routes.indexOf(route), 1);
  const previous = routing.routes.at(-1);
  setVariables(previous ? { FERMATA_URL: previous.url } : routing.hidden);
  if (!previous) routing.hidden = {};
}

function setVariables(values: Record<string, string | undefined>): void {
  // Jest gives each test file a copy of `process`, but child processes inherit from the real one.
  const real = runInThisContext("process") as NodeJS.Process;
  for (const env of [process.env, real.env]) {
    for (const name of HIDDEN) {
      if (values[name] === undefined) delete env[name];
      else env[name] = values[name];
    }
  }
}

/** Uses no timer, because the test's may be fake. The script has the timeout. */
async function run(binary: string): Promise<{ url: string; end: () => Promise<void> }> {
  const variables = Object.entries(process.env).filter(([name]) => !CONFIGURES_NODE.test(name));
  const wrapper = spawn("/bin/sh", ["-c", NODE_SCRIPT, "fermata-test-node", binary], {
    env: Object.fromEntries(variables),
    // A signal to the runner's process group must not reach the wrapper, which cleans up.
    detached: true,
  });
  let stderr = "";
  const closed = new Promise<void>((done) => {
    wrapper.on("close", () => done());
    wrapper.on("error", (error) => {
      stderr += error.message;
      done();
    });
  });
  wrapper.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  // The wrapper is gone if the node has crashed.
  wrapper.stdin.on("error", () => {});
  const ready = await new Promise<string | void>((done) => {
    let line = "";
    wrapper.stdout.setEncoding("utf8").on("data", (text: string) => {
      if ((line += text).endsWith("\n")) done(line);
    });
    void closed.then(done);
  });
  if (!ready) throw new FermataError(`\`${binary} dev\` failed to start: ${stderr.trim()}`);

  // A node that is never stopped must not keep the process alive. It ends when stdin closes.
  const pipes = [wrapper.stdin, wrapper.stdout, wrapper.stderr] as Socket[];
  for (const handle of [wrapper, ...pipes]) handle.unref();
  const end = () => {
    for (const handle of [wrapper, ...pipes]) handle.ref();
    wrapper.stdin.end("\n");
    return closed;
  };
  return { url: (JSON.parse(ready) as { client_url: string }).client_url, end };
}

function findBinary(): string {
  const given = process.env.FERMATA_BIN;
  if (given) {
    const binary = which(given);
    if (binary) return binary;
    const problem = `FERMATA_BIN is ${JSON.stringify(given)}, which is not an executable file`;
    throw new FermataError(`${problem}; ${INSTALL_HINT}`);
  }
  let reason = "not installed";
  // With pnpm, a package cannot count on seeing the project's other dependencies.
  for (const origin of [resolve("package.json"), __filename]) {
    try {
      return (createRequire(origin)("fermata-server") as { binaryPath(): string }).binaryPath();
    } catch (error) {
      const { message } = error as Error;
      if (!message.includes("find module 'fermata-server'")) reason = message;
    }
  }
  const binary = which("fermata");
  if (binary) return binary;
  throw new FermataError(
    `cannot find the fermata binary in FERMATA_BIN, the fermata-server package (${reason}) or ` +
      `PATH; ${INSTALL_HINT}`,
  );
}

function which(command: string): string | undefined {
  const directories = command.includes("/") ? ["."] : (process.env.PATH?.split(delimiter) ?? []);
  return directories.map((directory) => resolve(directory, command)).find(isExecutable);
}

function isExecutable(file: string): boolean {
  try {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  } catch {
    return false;
  }
}
