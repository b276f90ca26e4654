// Releases the permits of one tick. Each outcome is reported as soon as it is known.
import { briefly } from "../base/deadlines";
import type { Outcomes, PackedReport } from "../base/thread-messages";
import type { Cluster } from "../cluster/shared";
import type { Lease } from "../quotas/lease";

/** How long a caller waits for its release, which then goes on in the background. */
const RELEASE_WAIT_MS = 3000;
const RELEASE_PENDING = "the cluster has not responded yet; retrying";

/** Returns the outcome of the releases that are still going on. */
export async function release(
  cluster: Cluster,
  leases: (Lease | undefined)[],
  reports: PackedReport[],
  report: (call: number, outcome: Outcomes["release"]) => void,
): Promise<Outcomes["release"]> {
  const released = new Promise<boolean>((resolve) => {
    let left = leases.length;
    leases.forEach((lease, at) => {
      const done = (warning?: string) => {
        report(at, warning);
        if (--left === 0) resolve(true);
      };
      if (lease) lease.release(reports[at]!, done);
      else done();
    });
  });
  const isDone = await briefly(released, false, cluster.outage?.isConfirmed ? 0 : RELEASE_WAIT_MS);
  // A commit that is only slow still frees the slot.
  return isDone || !cluster.isFailing ? undefined : RELEASE_PENDING;
}
