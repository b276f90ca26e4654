// Submits the jobs of one tick. Each outcome is reported as soon as it is known.
import { encodeError, type Outcomes } from "../base/thread-messages";
import { now } from "../base/time";
import type { Cluster } from "../cluster/shared";
import { submitOutcome } from "../http/api-response";
import { submission } from "../http/call";

export function submit(
  cluster: Cluster,
  bodies: string[],
  chosen: Set<number>,
  report: (call: number, outcome: Outcomes["submit"]) => void,
): Promise<void> {
  return new Promise((resolve) => {
    let left = bodies.length;
    const settle: typeof report = (call, outcome) => {
      report(call, outcome);
      if (--left === 0) resolve();
    };
    const options = { began: now() };
    bodies.forEach((body, at) =>
      cluster.calls.add(
        submission(body, chosen.has(at)),
        options,
        (response) => settle(at, submitOutcome(response)),
        (error) => settle(at, { error: encodeError(error) }),
      ),
    );
  });
}
