import { randomUUID } from "node:crypto";
import { FermataError, QuotaTimeout, Unavailable } from "../errors";
import { type Demand, quotaPath } from "../protocol";
import { now } from "../time";
import { type Cluster, FAILOVER_MS } from "./cluster";
import { laneOf } from "./lanes";
import { briefly, TIMED_OUT, track, until } from "./tasks";

/** The longest wait that the cluster allows. */
const POLL_MS_MAX = 3_600_000;

/** Takes from a quota. The idempotency key lets a retry rejoin the take in its queue. */
export async function take(cluster: Cluster, demand: Demand, signal: AbortSignal): Promise<void> {
  const { quota, cost, tenant, priority, deadline } = demand;
  const request = {
    method: "POST",
    path: `${quotaPath(quota)}/take`,
    body: JSON.stringify({ cost, tenant, priority }),
    idempotencyKey: randomUUID(),
  } as const;
  if (!demand.waits) return void (await cluster.send(request, { signal }));

  const began = now();
  let hasEntered = false;
  let mayWait = false;
  const wait = async (signal: AbortSignal) => {
    hasEntered = true;
    for (;;) {
      const pollUntil = Math.min(deadline, now() + POLL_MS_MAX);
      try {
        const onSent = () => (mayWait = true);
        return await cluster.send({ ...request, pollUntil }, { signal, began, onSent, lane: null });
      } catch (error) {
        // Only the end of the cluster's longest wait is a reason to ask again.
        const isCutShort = pollUntil < deadline && now() > pollUntil - 1000;
        if (!(error instanceof QuotaTimeout && isCutShort)) throw error;
      }
    }
  };
  // A repeat without a timeout ends the wait. It returns no error if the take was granted.
  const finish = (signal?: AbortSignal) =>
    cluster.send(request, { signal }).then(
      () => undefined,
      (error: Error) => error,
    );

  try {
    const lane = laneOf("take", demand);
    await until(deadline, signal, (signal) => cluster.lanes.run(lane, signal, () => wait(signal)));
  } catch (error) {
    if (error !== TIMED_OUT) {
      if (mayWait && error instanceof Unavailable) void track(finish());
      else if (mayWait && signal.aborted) await briefly(finish(), undefined);
      throw error;
    }
    if (!hasEntered) throw cluster.timeoutError(quota, true);
    // A take that was never sent gets one chance, but must not be charged after its caller left.
    const failure = await (mayWait
      ? briefly(finish(), TIMED_OUT, FAILOVER_MS)
      : until(now() + FAILOVER_MS, signal, finish));
    if (failure instanceof FermataError) throw failure;
    if (failure) throw cluster.timeoutError(quota, false);
  }
}
