// The application's side of the worker thread, which all clients of a process share.
//
// The worker sends every request. Leases are therefore renewed while the event loop is blocked, and
// an `exit` listener, which cannot await anything, can block until the worker has released them.
import { Worker } from "node:worker_threads";
import { onAbort } from "./abort";
import { messageOf } from "./errors";
import { CLEANUP_MS, decodeError } from "./protocol";
import type { Connection, FromWorker, Operations, Report, ToWorker } from "./protocol";
import { SignalGuard } from "./signals";

/** The bundled code of `worker/main.ts`, which the build inserts. */
declare const WORKER_SOURCE: string;
// On a line of its own, because Node.js prints the line at which an error is thrown.
const workerSource = WORKER_SOURCE;

/** The owner of a granted permit. */
export interface Holder {
  lose(reason: string): void;
  /** The report to send if the process ends first. */
  report(): Report;
}

type Reply = Exclude<FromWorker, { type: "lost" }>;

export const holders = new Map<number, Holder>();
const pending = new Map<number, (reply: Reply) => void>();
let worker: Worker | undefined;
let lastId = 0;
/** Calls in progress that hold a permit or a place in a queue. */
let guardedCalls = 0;
const guard = new SignalGuard(releaseAll, () => guardedCalls + holders.size > 0);

export const nextId = () => ++lastId;

/** Runs one operation on the worker. After an abort, it still waits for the worker's cleanup. */
export async function call<K extends keyof Operations>(
  connection: Connection,
  type: K,
  args: Operations[K][0],
  signal?: AbortSignal,
): Promise<Operations[K][1]> {
  signal?.throwIfAborted();
  const id = nextId();
  const thread = (worker ??= start());
  thread.postMessage({ type, id, connection, args });
  const isGuarded = type !== "request" && !("waits" in args && !args.waits);
  if (isGuarded) {
    guardedCalls++;
    guard.arm();
  }
  // Only a call in progress keeps the process alive.
  thread.ref();
  const unsubscribe = onAbort(signal, () => thread.postMessage({ type: "abort", id }));
  const reply = await new Promise<Reply>((resolve) => pending.set(id, resolve));
  unsubscribe();
  pending.delete(id);
  if (pending.size === 0) thread.unref();
  if (isGuarded) guardedCalls--;
  // A grant stays guarded, since its holder is about to register.
  const isGrant = reply.type === "result" && (type === "acquire" || type === "requeue");
  if (isGuarded && !isGrant) await guard.relax();
  if (reply.type === "result") return reply.value;
  signal?.throwIfAborted();
  throw decodeError(reply.error);
}

function start(): Worker {
  // The application's loaders and preloaded modules have no business in this thread.
  const env = { ...process.env, NODE_OPTIONS: "" };
  const thread = new Worker(workerSource, { eval: true, execArgv: [], env, name: "fermata" });
  thread.on("message", (message: FromWorker) => {
    if (message.type === "lost") holders.get(message.lease)?.lose(message.reason);
    else pending.get(message.id)?.(message);
  });
  thread.on("error", (cause) => {
    worker = undefined;
    process.off("exit", releaseAll);
    const message = `fermata's worker thread failed: ${messageOf(cause)}`;
    const error = { name: "FermataError", message };
    pending.forEach((resolve, id) => resolve({ type: "error", id, error }));
    holders.forEach((holder) => holder.lose(message));
  });
  process.on("exit", releaseAll);
  return thread;
}

/** Blocks until every permit is released and every queue left, or for `CLEANUP_MS`. */
function releaseAll(): void {
  const reports = new Map([...holders].map(([lease, holder]) => [lease, holder.report()]));
  const done = new Int32Array(new SharedArrayBuffer(4));
  worker?.postMessage({ type: "exit", reports, done } satisfies ToWorker);
  if (worker) Atomics.wait(done, 0, 0, CLEANUP_MS);
}
