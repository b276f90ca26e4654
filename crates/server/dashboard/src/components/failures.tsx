import { useState } from "preact/hooks";
import { get, type Query, withQuery } from "../api/http";
import type { FailureGroup, Failures } from "../api/types";
import { DismissGroupDialog, RetryJobsDialog } from "../dialogs/bulk";
import { number, plural } from "../format";
import { byPool } from "../ids";
import { usePoll } from "../state/poll";
import { href, UNRESOLVED } from "../state/route";
import { useCanRetry } from "../state/session";
import { DialogButton } from "./dialog";
import { Card, LoadState } from "./layout";
import { byId, type Column, Pager, Table } from "./table";
import { Ago } from "./values";

// The server scans the failed jobs for each request.
const INTERVAL_MS = 10_000;
const ROWS_MAX = 5;

type Scope = Partial<Record<"quota" | "pool" | "event" | "tenant" | "since" | "until", string>>;

const COLUMNS: Column<FailureGroup>[] = [
  {
    title: "Error",
    kind: "wide",
    cell: ({ error, example }) => (
      <a class="error-line" href={href("jobs", example)} title="Open the newest job">
        {error}
      </a>
    ),
  },
  {
    title: "Jobs",
    kind: "numeric",
    cell: ({ jobs, permits, script_steps = 0 }) => (
      <>
        <b>{number(jobs)}</b>
        {permits > 0 && <small>{plural(permits, "permit")} cannot be rerun</small>}
        {script_steps > 0 && <small>{plural(script_steps, "script step")} cannot be rerun</small>}
      </>
    ),
  },
  { title: "First", kind: "numeric", cell: ({ first_at }) => <Ago at={first_at} /> },
  { title: "Last", kind: "numeric", cell: ({ last_at }) => <Ago at={last_at} /> },
];

/** The failures that were neither rerun nor dismissed. Change its `key` with the scope. */
export function FailureGroups(props: {
  /** Called for each load, so that a range can follow the clock. */
  scope: () => Scope;
  /** The same scope as parameters of the Jobs page. */
  link: Query;
  /** Hides the other groups. */
  only?: string;
}) {
  const { link, only } = props;
  const canAct = useCanRetry();
  const [wanted, setPage] = useState(0);
  async function load(path: string) {
    const scope = props.scope();
    return { scope, ...(await get<Failures>(withQuery(path, byPool(scope)))) };
  }
  const state = usePoll("failures", load, INTERVAL_MS);
  const { scope, groups = [], other = 0, complete = true } = state.data ?? {};
  const rows = groups.filter(({ id }) => !only || id === only);
  if (!rows.length && complete && !state.error) return null;
  const pages = Math.ceil(rows.length / ROWS_MAX);
  const page = Math.max(0, Math.min(wanted, pages - 1));
  const total = rows.reduce((sum, { jobs }) => sum + jobs, only ? 0 : other);
  function actions({ id, error, jobs, permits, script_steps = 0 }: FailureGroup) {
    const filter = { ...scope, error_group: id };
    return (
      <>
        {!only && (
          <a
            class="button small"
            href={withQuery("#/jobs", { ...link, ...UNRESOLVED, error_group: id })}
          >
            Show
          </a>
        )}
        {canAct && jobs > permits + script_steps && (
          <DialogButton label="Rerun">
            <RetryJobsDialog filter={filter} errorLine={error} />
          </DialogButton>
        )}
        {canAct && (
          <DialogButton label="Dismiss">
            <DismissGroupDialog filter={filter} errorLine={error} />
          </DialogButton>
        )}
      </>
    );
  }
  return (
    <Card title="Failures by error" aside={state.data && `${number(total)} not rerun or dismissed`}>
      <LoadState {...state} />
      <Table
        rows={rows.slice(page * ROWS_MAX, (page + 1) * ROWS_MAX)}
        rowKey={byId}
        columns={[...COLUMNS, { title: "Actions", kind: "buttons", cell: actions }]}
      />
      <Pager
        label={`Page ${page + 1} of ${pages}${other ? `, and ${plural(other, "job")} with other errors` : ""}`}
        previous={page ? () => setPage(page - 1) : undefined}
        next={page + 1 < pages ? () => setPage(page + 1) : undefined}
      />
      {!complete && (
        <footer>
          <small>Only the newest 100,000 failures are counted.</small>
        </footer>
      )}
    </Card>
  );
}
