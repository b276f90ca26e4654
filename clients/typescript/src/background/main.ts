// The worker thread: runs the application's calls, and cleans up when the process ends.
import { parentPort, workerData } from "node:worker_threads";
import { allFinished, coalesced, onFinished, onStarted } from "../base/deadlines";
import { FROM_HANDLERS, type FromHandlers } from "../base/handler-messages";
import { ABORTED, Signal } from "../base/signal";
import { Table } from "../base/table";
import { encodeError, jobPath, quotaPath, type RawResponse } from "../base/thread-messages";
import type {
  Call,
  Connection,
  FromWorker,
  Grant,
  JobView,
  RateLeft,
  Sent,
  Report,
  ToWorker,
} from "../base/thread-messages";
import { alignClock } from "../base/time";
import { LongWaits, type Wait } from "../cluster/long-waits";
import { Cluster } from "../cluster/shared";
import { TakeLists } from "../cluster/take-lists";
import { FermataError } from "../errors";
import { bodyOf, submitOutcome, takeOutcome } from "../http/api-response";
import { decodeResponse } from "../http/connections";
import type { SentRequest } from "../http/sender";
import { Lease } from "../quotas/lease";
import { charge, take } from "../quotas/takes";
import type { WorkerLoop } from "../worker/protocol/worker-loop";
import { release } from "./release";
import { submit } from "./submit";

// The bundle evaluates the worker protocol at first use. `import()` would let messages overtake that.
const loadWorkerLoop = () =>
  // eslint-disable-next-line @typescript-eslint/no-require-imports
  require("../worker/protocol/worker-loop") as typeof import("../worker/protocol/worker-loop");

alignClock(workerData as number);

interface Client {
  connection: Connection;
  cluster?: Cluster;
  waits?: LongWaits;
  takes?: TakeLists;
}

/** Clients with the same settings share connections and the known leader. */
const clients = new Map<number, Client>();
const calls = new Table<Signal>();
/** The calls that await the response to a request of the application's thread. */
const responses = new Table<(response: RawResponse | string) => void>();
/** The leases that the application holds. */
const leases = new Table<Lease>();

const workerLoops = new Table<WorkerLoop>();

const outbox: FromWorker[] = [];
const flush = coalesced(() => parentPort?.postMessage(outbox.splice(0)));

function post(message: FromWorker): void {
  outbox.push(message);
  flush();
}

const warn = (id: number, message: string) => post(["warning", id, message]);

const parentOf = (path: string) => path.slice(0, path.lastIndexOf("/"));

const heldCounter = (cluster: Cluster) => (quota: string) =>
  leases.values().filter((lease) => lease.covers(cluster, quota)).length;

/** Neighbouring calls with the same outcome share a message. */
const settler =
  (id: number) =>
  (call: number, outcome: unknown, count = 1) => {
    const last = outbox.at(-1);
    if (last?.[0] === "settled" && last[1] === id && last[3] === call && last[4] === outcome)
      last[3] += count;
    else post(["settled", id, call, call + count, outcome]);
  };

const granter = (id: number) => (call: number, rate: RateLeft | undefined) => {
  let last = outbox.at(-1);
  if (last?.[0] !== "granted" || last[1] !== id) post((last = ["granted", id, []]));
  last[2].push(call, rate?.[0], rate?.[1], rate?.[2], rate?.[3]);
};

const isFromHandlers = (message: ToWorker): message is FromHandlers =>
  FROM_HANDLERS.has(message[0]);

parentPort?.on("message", (messages: ToWorker[]) => {
  for (const message of messages) {
    if (message[0] === "connect") clients.set(message[1], { connection: message[2] });
    else if (message[0] === "abort") calls.get(message[1])?.abort(ABORTED);
    else if (message[0] === "response") responses.take(message[1])?.(message[2]);
    else if (message[0] === "exit") void exit(message[1], message[2]);
    else if (isFromHandlers(message)) workerLoops.get(message[1])?.receive(message);
    else void respond(message);
  }
});

async function respond(call: Call): Promise<void> {
  const id = call[1];
  const signal = new Signal();
  calls.set(id, signal);
  onStarted();
  try {
    post(["result", id, await run(call, signal)]);
  } catch (error) {
    post(["error", id, encodeError(error)]);
  }
  calls.take(id);
  responses.take(id);
  workerLoops.take(id);
  clients.get(call[2])?.waits?.delete(id);
  onFinished();
}

/** A plain write ignores `signal`, so that it is finished even at exit. */
function run(call: Call, signal: Signal): Promise<unknown> | undefined {
  const client = clients.get(call[2])!;
  // It reads the CA file, so an error belongs to a call.
  const cluster = (client.cluster ??= new Cluster(
    client.connection,
    (it) => post(["route", call[2], it]),
    () => post(["replaced", call[2]]),
  ));
  const waits = (client.waits ??= new LongWaits(cluster, warn, heldCounter(cluster)));
  switch (call[0]) {
    case "request":
      return cluster.send(call[3]).then(bodyOf);
    case "persist":
      return cluster.insist(call[3], { signal, persistMs: Infinity }).then(bodyOf);
    case "submit":
      return submit(cluster, call[3], new Set(call[4]), settler(call[1]));
    case "declare":
      return cluster.unlessDown(quotaPath(call[3]), signal, () =>
        cluster.declarations.send(call[3], call[4], call[5], signal),
      );
    case "cancel":
      return cluster.calls.send({ path: `${jobPath(call[3])}/cancel` }).then(bodyOf);
    case "wait":
      return waitForEnd(cluster, call[3], signal);
    case "charge":
      return cluster.unlessDown(parentOf(call[3]), signal, () => charge(cluster, call[3], call[4]));
    case "tryTake": {
      const takes = (client.takes ??= new TakeLists(cluster));
      const reporter = { settle: settler(call[1]), grant: granter(call[1]) };
      return cluster.unlessDown(parentOf(call[3]), signal, () =>
        takes.add(call[3], call[4], signal, reporter),
      );
    }
    case "resumeTake": {
      const sent = awaitResponse(call[1], call[4]);
      return cluster.unlessDown(parentOf(call[3].path), signal, () =>
        cluster.calls.resume(call[3], sent, signal).then(takeOutcome),
      );
    }
    case "resumeSubmit": {
      const sent = awaitResponse(call[1], call[4]);
      return cluster.calls.resume(call[3], sent, new Signal()).then(submitOutcome);
    }
    case "take":
      return cluster.unlessDown(quotaPath(call[3].quota), signal, () =>
        take(cluster, call[3], signal, waits.add(call[1], call[3].quota)),
      );
    case "work": {
      const loop = new (loadWorkerLoop().WorkerLoop)(call, cluster, client.connection, post);
      workerLoops.set(call[1], loop);
      return loop.run(signal);
    }
    case "release": {
      const released = call[3].map((id) => leases.take(id));
      return release(cluster, released, call[4], settler(call[1]));
    }
    case "acquire":
      return acquire(cluster, waits.add(call[1], call[5]), call, signal);
  }
}

function acquire(
  cluster: Cluster,
  wait: Wait,
  call: Extract<Call, { 0: "acquire" }>,
  signal: Signal,
): Promise<Grant> {
  const {
    3: id,
    4: report,
    5: quota,
    6: cost,
    7: tenant,
    8: priority,
    9: waits,
    10: deadline,
    11: leaseS,
  } = call;
  const demand = { quota, cost, tenant, priority, waits, deadline, leaseS, ...call[12] };
  const held = leases.take(id);
  const start = () => {
    const lease = held ?? new Lease(cluster, demand, (event, text) => post([event, id, text]));
    const granted = report ? lease.requeue(report, signal, wait) : lease.acquire(signal, wait);
    return granted.then((grant) => {
      leases.set(id, lease);
      return grant;
    });
  };
  // A held lease must be ended, even in an outage.
  return held || !cluster.outage ? start() : cluster.unlessDown(quotaPath(quota), signal, start);
}

function awaitResponse(id: number, sent: Sent): SentRequest {
  const relayed = new Promise<RawResponse | string>((resolve) => responses.set(id, resolve));
  const response: SentRequest["response"] = (signal) =>
    new Promise((resolve, reject) => {
      signal.onAbort(reject);
      void relayed.then((it) => {
        if (typeof it === "string") reject(new Error(it));
        else resolve(decodeResponse(it));
      });
    });
  return { ...sent, response };
}

async function waitForEnd(cluster: Cluster, id: string, signal: Signal): Promise<JobView> {
  for (;;) {
    const job =
      (await cluster.watch().wait(id, "end", signal)) ??
      // Gets the error for an unknown job.
      bodyOf<JobView>(await cluster.send({ method: "GET", path: jobPath(id) }, { signal }));
    if (job.ended_at) return job;
  }
}

async function exit(reports: Map<number, Report>, done: Int32Array): Promise<void> {
  const error = new FermataError("the process is exiting");
  for (const signal of calls.values()) signal.abort(error);
  for (const [id, lease] of leases.entries()) {
    leases.take(id);
    // The process survives the signal if it is a container's first process.
    lease.lose(error.message);
    // Without a report, the grant has not reached the application.
    lease.release(reports.get(id) ?? { outcome: "unused" }, () => {});
  }
  await allFinished();
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
}
