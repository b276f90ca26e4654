// The worker thread: runs the application's calls, and cleans up when the process ends.
import { parentPort } from "node:worker_threads";
import { FermataError } from "../errors";
import { type Call, encodeError, type FromWorker, type Report, type ToWorker } from "../protocol";
import { Cluster } from "./cluster";
import { Lease } from "./lease";
import { take } from "./take";
import { allFinished, track } from "./tasks";

/** Clients with the same settings share connections and the known leader. */
const clusters = new Map<string, Cluster>();
const calls = new Map<number, AbortController>();
/** The leases that the application holds. */
const leases = new Map<number, Lease>();

const post = (message: FromWorker) => parentPort?.postMessage(message);

parentPort?.on("message", (message: ToWorker) => {
  if (message.type === "abort") calls.get(message.id)?.abort();
  else if (message.type === "exit") void exit(message.reports, message.done);
  else void track(respond(message));
});

async function respond(call: Call): Promise<void> {
  const { id } = call;
  const controller = new AbortController();
  calls.set(id, controller);
  try {
    post({ type: "result", id, value: await run(call, controller.signal) });
  } catch (error) {
    post({ type: "error", id, error: encodeError(error) });
  } finally {
    calls.delete(id);
  }
}

async function run({ type, args, connection }: Call, signal: AbortSignal): Promise<unknown> {
  const key = JSON.stringify(connection);
  const cluster = clusters.get(key) ?? new Cluster(connection);
  clusters.set(key, cluster);
  if (type === "request") {
    // A write is finished even at exit; a long poll is not.
    const isPoll = args.pollUntil !== undefined;
    const send = () => cluster.send(args, isPoll ? { signal } : {});
    return (await (args.isCharge ? cluster.unlessDown(send) : send())).body;
  }
  if (type === "take") return cluster.unlessDown(() => take(cluster, args, signal));
  const held = leases.get(args.lease);
  leases.delete(args.lease);
  if (type === "release") return held?.release(args.report);
  const onLost = (reason: string) => post({ type: "lost", lease: args.lease, reason });
  const start = async () => {
    const lease = held ?? new Lease(cluster, args.demand, onLost);
    const grant = await (type === "acquire"
      ? lease.acquire(signal)
      : lease.requeue(args.report, signal));
    leases.set(args.lease, lease);
    return grant;
  };
  // A held lease must be ended, even in an outage.
  return held ? start() : cluster.unlessDown(start);
}

async function exit(reports: Map<number, Report>, done: Int32Array): Promise<void> {
  calls.forEach((controller) => controller.abort(new FermataError("the process is exiting")));
  for (const [id, lease] of leases) {
    // The process survives the signal if it is a container's first process.
    lease.lose("the process is exiting");
    // Without a report, the grant has not reached the application.
    void lease.release(reports.get(id) ?? { outcome: "unused" });
  }
  leases.clear();
  await allFinished();
  Atomics.store(done, 0, 1);
  Atomics.notify(done, 0);
}
