import { withQuery } from "../api/http";
import { words } from "../format";
import { useJobCounts } from "../state/job-counts";
import { route } from "../state/route";
import { isReversed, type JobFilter, STATES } from "./job-filters";
import { Count } from "./values";

/** One tab per state. Each keeps the other filters, and counts the jobs that it would list. */
export function JobTabs({ filter: { state: current, ...filter } }: { filter: JobFilter }) {
  const { query } = route.use();
  const counts = useJobCounts(isReversed(filter) ? undefined : filter, STATES);
  return (
    <nav class="tabs" aria-label="State">
      {[undefined, ...STATES].map((state) => {
        const name = state ?? "all";
        const count = counts?.[name];
        return (
          <a
            key={name}
            href={withQuery("#/jobs", { ...query, state })}
            aria-current={state === current ? "page" : undefined}
          >
            {words(name)}
            {count != null && (
              <>
                {" "}
                <b>
                  <Count value={count} />
                </b>
              </>
            )}
          </a>
        );
      })}
    </nav>
  );
}
