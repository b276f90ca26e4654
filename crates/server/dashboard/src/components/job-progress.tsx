import type { Job } from "../api/types";
import { percent } from "../format";
import { Bar, Ratio } from "./values";

/** What a running job has reported. A total of 0 means that the job does not know it. */
export function JobProgress({
  progress: { done, total },
}: {
  progress: NonNullable<Job["progress"]>;
}) {
  return (
    <div class="job-progress">
      <Ratio value={done} max={total || undefined} />{" "}
      <span class="muted">{total ? `(${percent(done, total)})` : "done"}</span>
      {total > 0 && <Bar label="Progress" value={Math.min(done, total)} max={total} />}
    </div>
  );
}
