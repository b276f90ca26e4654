// Takes and charges. Each has an idempotency key, so that a retry is not charged again.
import { briefly, TIMED_OUT, track, until, WITHDRAWAL_WAIT_MS } from "../base/deadlines";
import { pick } from "../base/json";
import type { Signal } from "../base/signal";
import { type Demand, type JobView, quotaPath, takeBody } from "../base/thread-messages";
import { now } from "../base/time";
import { groupOf } from "../cluster/line";
import type { Wait } from "../cluster/long-waits";
import type { Cluster } from "../cluster/shared";
import { ApiError, FermataError, Unavailable } from "../errors";
import { type ApiResponse, bodyOf } from "../http/api-response";
import type { Delivery } from "../http/batch";
import { keyed } from "../http/call";
import { FAILOVER_MS } from "../http/retries";

/** The longest wait that the cluster allows. */
const WAIT_S_MAX = 3600;

export async function charge(cluster: Cluster, path: string, body: string): Promise<void> {
  bodyOf(await cluster.calls.send(keyed(path, body)));
}

/** Waits for a take. Its key lets a retry rejoin it in its queue. */
export async function take(
  cluster: Cluster,
  demand: Demand,
  signal: Signal,
  waiting: Wait,
): Promise<void> {
  const { quota, deadline } = demand;
  let post = keyed(`${quotaPath(quota)}/take`, takeBody(demand));
  const began = now();
  const delivery: Delivery = { wasSent: false };
  let hasEntered = false;
  let wasQueued = false;

  const wait = async (signal: Signal, onQueued: (() => void) | undefined) => {
    hasEntered = true;
    for (;;) {
      const timeoutS = Math.min(Math.ceil((deadline - now()) / 1000), WAIT_S_MAX);
      if (timeoutS <= 0) throw TIMED_OUT;
      const path = onQueued ? `${post.path}?timeout_s=${timeoutS}` : post.path;
      const response = await cluster.calls.send({ ...post, path }, { signal, began, delivery });
      if (response.status === 429 && (!onQueued || pick(response.body, "code") === "queue_full")) {
        // It waits in this process again, with nothing to withdraw.
        post = keyed(post.path, post.body);
        delivery.wasSent = false;
        delivery.epoch = undefined;
      }
      const { id } = bodyOf<JobView>(response);
      if (response.status !== 202) return;
      wasQueued = true;
      onQueued?.();
      const job = await waiting.queued(id, cluster.watch().wait(id, "end", signal));
      if (job?.state === "complete") return;
      if (job?.reason === "cancelled") {
        throw new ApiError(409, "final", `take "${id}" was cancelled while it waited`);
      }
      // The cluster's longest wait is over, or a pause or an outage outlasted the take's lease.
      // The repeat waits again, or gets the error.
    }
  };
  const failureOf = (sent: Promise<ApiResponse>) =>
    sent.then(bodyOf).then(
      () => undefined,
      (error: Error) => error,
    );
  // A repeat without a timeout ends the wait. It succeeds if the take was granted.
  const withdraw = async () => {
    // It must not overtake the take, or a copy of it.
    await delivery.batch;
    return failureOf(cluster.releases.send(post, { follows: delivery }));
  };

  try {
    const group = groupOf("take", demand);
    await until(deadline, signal, (signal) => {
      const ticket = cluster.line(quota).enter(group, signal, Infinity);
      return ticket.line.run(ticket, signal, Infinity, (onQueued) => wait(signal, onQueued));
    });
  } catch (error) {
    const mayWait = delivery.wasSent || delivery.batch !== undefined;
    if (error !== TIMED_OUT) {
      if (mayWait && error instanceof Unavailable) track(withdraw());
      else if (mayWait && signal.reason) await briefly(withdraw(), undefined, WITHDRAWAL_WAIT_MS);
      throw error;
    }
    if (!hasEntered) throw await cluster.timeoutError(quota, true);
    // A take that was never sent gets one chance, but must not be charged after its caller left.
    const tryOnce = (signal: Signal) => failureOf(cluster.calls.send(post, { signal }));
    const failure = await (mayWait
      ? briefly(withdraw(), TIMED_OUT, FAILOVER_MS)
      : until(now() + FAILOVER_MS, signal, tryOnce));
    if (failure instanceof FermataError) throw failure;
    if (failure) throw await cluster.timeoutError(quota, false, wasQueued);
  }
}
