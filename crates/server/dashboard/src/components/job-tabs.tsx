import { withQuery } from "../api/http";
import { words } from "../format";
import { useJobCounts } from "../state/job-counts";
import { route } from "../state/route";
import { isFailedTab, type JobFilter, STATES, whyImpossible } from "./job-filters";
import { Count } from "./values";

/** The filters that leaving the Failed tab removes, since they would hide every other job. */
const OF_FAILURES = {
  result: undefined,
  retried: undefined,
  dismissed: undefined,
  error_group: undefined,
};

/** One tab per state, and one for failures. Each keeps the other filters, and counts its jobs. */
export function JobTabs({ filter: { state, result, ...others } }: { filter: JobFilter }) {
  const { query } = route.use();
  const showsFailed = isFailedTab({ result, state });
  const filter = { ...others, ...(showsFailed ? OF_FAILURES : { result }) };
  const counts = useJobCounts(whyImpossible(filter) ? undefined : filter, STATES);
  const current = showsFailed ? "failed" : (state ?? "all");
  // The counted list has the failures that the tab lists only without these filters.
  const isNarrowed =
    filter.result ?? (showsFailed && (others.retried ?? others.dismissed ?? others.error_group));
  const countOf = (name: string) => (name === "failed" && isNarrowed ? undefined : counts?.[name]);
  function queryOf(name: string) {
    if (name === "failed") return { ...query, state: undefined, result: name };
    return { ...query, ...(showsFailed && OF_FAILURES), state: STATES.find((it) => it === name) };
  }
  return (
    <nav class="tabs" aria-label="State">
      {["all", "failed", ...STATES].map((name) => {
        const count = countOf(name);
        return (
          <a
            key={name}
            href={withQuery("#/jobs", queryOf(name))}
            aria-current={name === current ? "page" : undefined}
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
