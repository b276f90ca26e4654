// The application's side of the worker thread, which all clients of a process share.
//
// The worker sends all but lone calls. Leases are therefore renewed while the event loop is blocked, and
// an `exit` listener, which cannot await anything, can block until the worker has released them.
import { Worker } from "node:worker_threads";
import { onAbort } from "../base/abort";
import { SignalGuard } from "../base/signal-guard";
import { Table } from "../base/table";
import { decodeError, type RawResponse } from "../base/thread-messages";
import type {
  Call,
  Connection,
  FromWorker,
  Operations,
  Report,
  ToWorker,
} from "../base/thread-messages";
import { clockLeadMs } from "../base/time";
import { FermataError, messageOf } from "../errors";
import { Direct, type LeaderConnection } from "../http/direct";

/** The bundled code of `background/main.ts`, which the build inserts. */
declare const WORKER_SOURCE: string;
/**
 * On a line of its own, because Node.js prints the line at which an error is thrown.
 * @internal
 */
export const workerSource = WORKER_SOURCE;

/** It covers giving up on a frozen leader. */
const EXIT_WAIT_MS = 5000;

/** The owner of a granted permit. */
export interface Holder {
  lose(reason: string): void;
  warnUnrenewed(message: string): void;
  /** The report to send if the process ends first. */
  report(): Report;
}

export type Reply = Exclude<
  FromWorker,
  ["route" | "replaced" | "lost" | "unrenewed", ...unknown[]]
>;

export const holders = new Table<Holder>();
const pending = new Table<(reply: Reply) => void>();
/** The numbers under which the worker knows the clients' settings, by their JSON. */
const clients = new Map<string, number>();
const directs = new Map<number, Direct>();
const identities = new Map<string, object>();
/** Passes a call to the worker if another call follows it in the same tick. */
let onNextCall: (() => void) | undefined;
const outbox: ToWorker[] = [];
/** The operations in `outbox` that further calls can join, by settings and path. */
export let unposted = new Map<string, Map<string, unknown>>();
let worker: Worker | undefined;
let lastId = 0;
/** Those of `pending` that only poll, and so have no request that a batch could share. */
let pollingCalls = 0;
let guardedCalls = 0;
let isGuardChecked = false;
const needsGuard = () => guardedCalls + holders.size > 0;
const guard = new SignalGuard(releaseAll, needsGuard);

const isLast = (reply: Reply) => reply[0] === "result" || reply[0] === "error";

export const nextId = () => ++lastId;

/** Stands for the cluster that these settings reach, until another replaces it. */
export function clusterIdentity(settings: string): object {
  let identity = identities.get(settings);
  if (!identity) identities.set(settings, (identity = {}));
  return identity;
}

function noteReplacement(replaced: number): void {
  for (const [settings, client] of clients) if (client === replaced) identities.delete(settings);
}

/**
 * The client's connection to its leader, if no other call could share a batch.
 * @internal
 */
export function idleConnection(settings: string): LeaderConnection | undefined {
  onNextCall?.();
  // The further calls of a tick skip the lookup.
  if (outbox.length > 0) return undefined;
  const direct = directs.get(clients.get(settings) ?? 0);
  if (pending.size === pollingCalls) return direct?.connection();
  direct?.noteOverlap();
  return undefined;
}

/** Calls `send` at the end of this tick, or `join` as soon as another call begins in it. */
export function ifAlone(send: () => void, join: () => void): void {
  const cancel = (onNextCall = () => {
    onNextCall = undefined;
    join();
  });
  void Promise.resolve().then(() => {
    if (onNextCall !== cancel) return;
    onNextCall = undefined;
    send();
  });
}

export function relay(id: number, response: RawResponse | string): void {
  post(["response", id, response]);
}

/** Starts an operation on the worker, and returns its ID. `settings` is a `Connection` as JSON. */
export function begin<K extends keyof Operations>(
  settings: string,
  type: K,
  args: Operations[K][0],
  signal: AbortSignal | undefined,
  onReply: (reply: Reply) => void,
): number {
  signal?.throwIfAborted();
  onNextCall?.();
  worker ??= start();
  const id = nextId();
  post([type, id, clients.get(settings) ?? connect(settings), ...args] as unknown as Call);
  // Only a call in progress keeps the process alive.
  if (pending.size === 0) worker.ref();
  const isPolling = type === "work" || type === "wait";
  if (!signal && !isPolling) {
    pending.set(id, onReply);
    return id;
  }
  if (isPolling) pollingCalls++;
  const unsubscribe = signal && onAbort(signal, () => post(["abort", id]));
  pending.set(id, (reply) => {
    if (isLast(reply)) {
      if (isPolling) pollingCalls--;
      unsubscribe?.();
    }
    onReply(reply);
  });
  return id;
}

/** Runs one operation on the worker. After an abort, it still waits for the worker's cleanup. */
export function call<K extends keyof Operations>(
  settings: string,
  type: K,
  args: Operations[K][0],
  signal?: AbortSignal,
  logger?: { warn(message: string): void },
): Promise<Operations[K][1]> {
  return new Promise((resolve, reject) => {
    const isGuarded = type === "acquire" || type === "take";
    begin(settings, type, args, signal, (reply) => {
      if (reply[0] === "warning") return logger?.warn(reply[2]);
      const settle = () => {
        if (reply[0] !== "error") resolve(reply[2]);
        else reject(signal?.aborted ? (signal.reason as Error) : decodeError(reply[2]));
      };
      if (!isGuarded) settle();
      else endGuarded(settle, reply[0] === "result" && type === "acquire");
    });
    if (isGuarded) beginGuarded();
  });
}

/** Counts a call that holds a permit or a place in a queue, which a signal must not leave behind. */
export function beginGuarded(): void {
  guardedCalls++;
  // Once for each message to the worker, since it lists the process's listeners.
  if (!isGuardChecked) guard.arm();
  isGuardChecked = outbox.length > 0;
}

/** A grant stays guarded, since its holder is about to register. */
export function endGuarded(then: () => void, isGrant = false): void {
  guardedCalls--;
  if (isGrant || needsGuard()) then();
  else void guard.relax().then(then);
}

function connect(settings: string): number {
  const client = nextId();
  clients.set(settings, client);
  directs.set(client, new Direct());
  post(["connect", client, JSON.parse(settings) as Connection]);
  return client;
}

export function post(message: ToWorker): void {
  // A promise, because an application's fake timers replace `queueMicrotask` and `nextTick`.
  if (outbox.push(message) === 1) void Promise.resolve().then(flush);
}

/** Posts the only call in progress without waiting for the end of the tick. */
export function flushIfAlone(): void {
  if (pending.size === 1 && outbox.length > 0) flush();
}

export function flush(): void {
  isGuardChecked = false;
  if (unposted.size > 0) unposted = new Map();
  if (outbox.length > 0) worker?.postMessage(outbox.splice(0));
}

function createThread(): Worker {
  try {
    // The application's loaders and preloaded modules have no business in this thread.
    const env = { ...process.env, NODE_OPTIONS: "" };
    const options = { eval: true, execArgv: [], env, name: "fermata", workerData: clockLeadMs() };
    const thread = new Worker(workerSource, options);
    // The polyfills of edge runtimes accept messages and never respond.
    if (!thread.threadId) throw new Error("node:worker_threads is only a stub");
    return thread;
  } catch (cause) {
    const problem = "fermata-client needs a worker thread, and this runtime cannot start one";
    throw new FermataError(`${problem}: ${messageOf(cause)}`, { cause });
  }
}

function start(): Worker {
  const thread = createThread();
  thread.on("message", (messages: FromWorker[]) => {
    for (const message of messages) {
      if (message[0] === "route") directs.get(message[1])!.route = message[2];
      else if (message[0] === "replaced") noteReplacement(message[1]);
      else if (message[0] === "lost") holders.get(message[1])?.lose(message[2]);
      else if (message[0] === "unrenewed") holders.get(message[1])?.warnUnrenewed(message[2]);
      else if (isLast(message)) pending.take(message[1])?.(message);
      else pending.get(message[1])?.(message);
    }
    if (pending.size === 0) thread.unref();
  });
  thread.on("error", (cause) => {
    worker = undefined;
    clients.clear();
    directs.clear();
    outbox.length = 0;
    isGuardChecked = false;
    unposted = new Map();
    process.off("exit", releaseAll);
    const message = `fermata's worker thread failed: ${messageOf(cause)}`;
    const error = { name: "FermataError", message };
    for (const [id] of pending.entries()) pending.take(id)?.(["error", id, error]);
    for (const holder of holders.values()) holder.lose(message);
  });
  process.on("exit", releaseAll);
  return thread;
}

/** Blocks until every permit is released and every queue left, or for `EXIT_WAIT_MS`. */
function releaseAll(): void {
  if (!worker) return;
  // This thread reads no more responses, so the worker must finish a lone submission.
  onNextCall?.();
  for (const direct of directs.values()) direct.close();
  const reports = new Map(holders.entries().map(([lease, holder]) => [lease, holder.report()]));
  const done = new Int32Array(new SharedArrayBuffer(4));
  post(["exit", reports, done]);
  flush();
  Atomics.wait(done, 0, 0, EXIT_WAIT_MS);
}
