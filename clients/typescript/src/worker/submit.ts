// Submits the jobs of one tick. Each outcome is reported as soon as it is known.
import { encodeError, type JobView, type Outcomes } from "../protocol";
import { now } from "../time";
import { type Answer, isSuccess, rejection } from "./answer";
import type { Cluster } from "./cluster";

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
        { path: "/v1/jobs", body, hasChosenId: chosen.has(at) },
        options,
        (answer) => settle(at, submitted(answer)),
        (error) => settle(at, { error: encodeError(error) }),
      ),
    );
  });
}

/** A new job's state is much cheaper to pass on than the job. */
function submitted(answer: Answer): Outcomes["submit"] {
  if (!isSuccess(answer)) return { error: rejection(answer.status, answer.body) };
  const job = answer.body as JobView;
  const hasHistory = job.ended_at ?? job.retry_of ?? job.replaced_by ?? job.description ?? job.code;
  return job.deduplicated || job.warnings || hasHistory !== undefined ? job : (job.state ?? job);
}
