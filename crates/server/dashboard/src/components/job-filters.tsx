import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import type { Query } from "../api/http";
import type { Schemas } from "../api/types";
import { words } from "../format";
import { isId, isKey, isPoolId } from "../ids";
import { clockSteps, inSeconds, serverNow } from "../state/clock";
import { route, setQuery } from "../state/route";
import { Filter } from "./filter";

export const UNFINISHED = ["delayed", "queued", "starting", "active"];
export const STATES = [...UNFINISHED, "complete", "aborted"];
const RESULTS = ["failed", "succeeded", "cancelled", "rejected"];
const REASONS = Object.keys({
  cancelled: true,
  concurrency_limited: true,
  event_missing: true,
  lease_expired: true,
  no_server: true,
  queue_full: true,
  rate_limited: true,
  server_lost: true,
  start_timeout: true,
  time_limit: true,
} satisfies Record<Schemas["AbortReason"], true>);
const PERIODS = [
  { id: "1h", label: "Last hour", hours: 1 },
  { id: "12h", label: "Last 12 hours", hours: 12 },
  { id: "24h", label: "Last 24 hours", hours: 24 },
  { id: "7d", label: "Last 7 days", hours: 168 },
];

function instant(text = "") {
  const ms = /^\d{4}-/.test(text) ? Date.parse(text) : NaN;
  return ms >= 0 ? new Date(ms).toISOString() : undefined;
}

/** The URL's filters. The URL can hold anything, so unknown values are ignored. */
export function useJobFilter() {
  const { query } = route.use();
  const { event, quota, pool, tenant, server } = query;
  const oneOf = (name: string, values: string[]) => values.find((it) => it === query[name]);
  const hours = PERIODS.find(({ id }) => id === query.since)?.hours;
  const relative = useMemo(() => hours && inSeconds(-3600 * hours), [hours, clockSteps.use()]);
  return {
    state: oneOf("state", STATES),
    result: oneOf("result", RESULTS),
    reason: oneOf("reason", REASONS),
    retried: oneOf("retried", ["true", "false"]),
    dismissed: oneOf("dismissed", ["true", "false"]),
    error_group: /^[0-9a-f]{8}$/.exec(query.error_group ?? "")?.[0],
    event,
    quota,
    pool: quota ? undefined : pool,
    tenant,
    server,
    since: relative || instant(query.since),
    until: instant(query.until),
  };
}

export type JobFilter = ReturnType<typeof useJobFilter>;

export const isFailedTab = ({ result, state }: Pick<JobFilter, "result" | "state">) =>
  result === "failed" && !state;

const NAMED: [name: keyof JobFilter, isValid: (text: string) => boolean, advice: string][] = [
  ["event", isId, "is not an event's ID. The Events page shows each ID next to its title."],
  ["tenant", isKey, "is not a tenant's name."],
  ["quota", isKey, "is not a quota's name."],
  ["pool", isPoolId, "is not a pool's ID, such as cap:salesforce or event:sync."],
  ["server", isId, "is not a worker's ID."],
];

/** Why no job can match the filter. The server would reject it. */
export function whyImpossible(filter: Partial<JobFilter>) {
  const { since, until } = filter;
  if (since && until && since >= until)
    return { title: "The range is empty", advice: "Set Until to a later time than Since." };
  for (const [name, isValid, advice] of NAMED) {
    const text = filter[name];
    if (text && !isValid(text)) return { title: "No jobs match", advice: `“${text}” ${advice}` };
  }
}

type Choices = [value: string, label: string][];

function Select(props: {
  label: string;
  value?: string;
  choices: Choices;
  query: (value: string) => Query;
}) {
  return (
    <select
      aria-label={props.label}
      value={props.value ?? ""}
      onChange={({ currentTarget }) => setQuery(props.query(currentTarget.value))}
    >
      {props.choices.map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}

const named = (any: string, values: string[]): Choices => [
  ["", any],
  ...values.map((value): Choices[0] => [value, words(value)]),
];

/** Edits an instant in the browser's time zone. */
function TimeFilter({ name, at }: { name: string; at?: string }) {
  const date = at && new Date(at);
  const local = date && new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return (
    <label class="time">
      {words(name)}
      <input
        type="datetime-local"
        defaultValue={local && local.toISOString().slice(0, 16)}
        onChange={({ currentTarget }) =>
          setQuery({ [name]: instant(currentTarget.value), range: "custom" })
        }
      />
    </label>
  );
}

function periodQuery(id: string): Query {
  if (id !== "custom") return { since: id, until: undefined, range: undefined };
  const dayAgo = Math.floor(serverNow() / 60_000 - 1440) * 60_000;
  return { since: new Date(dayAgo).toISOString(), range: id };
}

export function JobFilters({ filter, order }: { filter: JobFilter; order: string }) {
  const { query } = route.use();
  const custom = query.range === "custom" || Boolean(instant(query.since) ?? filter.until);
  const select = (name: keyof JobFilter, label: string, choices: Choices) => (
    <Select
      label={label}
      value={filter[name]}
      choices={choices}
      query={(value) => ({ [name]: value })}
    />
  );
  // Links to the Failed tab set the filters of the result, which alone do not unfold the rest.
  const folded = [filter.reason, filter.pool, filter.quota, filter.server, query.order];
  const ofResult = [filter.retried, filter.dismissed];
  const unfolds = [...folded, ...(isFailedTab(filter) ? [] : [filter.result, ...ofResult])].some(
    Boolean,
  );
  const [isOpen, setOpen] = useState(unfolds);
  useLayoutEffect(() => setOpen((open) => open || unfolds), [unfolds]);
  const inUse = [...folded, ...ofResult, !isFailedTab(filter) && filter.result].filter(
    Boolean,
  ).length;
  return (
    <div class="filters">
      <Filter name="event" label="Event" />
      <Filter name="tenant" label="Tenant" />
      <Select
        label="Time"
        value={custom ? "custom" : filter.since && query.since}
        choices={[
          ["", "Any time"],
          ...PERIODS.map(({ id, label }): Choices[0] => [id, label]),
          ["custom", "Custom range"],
        ]}
        query={periodQuery}
      />
      <button type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {isOpen ? "Fewer filters" : "More filters"}
        {!isOpen && inUse > 0 && ` (${inUse} in use)`}
      </button>
      {custom && (
        <>
          <TimeFilter name="since" at={filter.since} />
          <TimeFilter name="until" at={filter.until} />
        </>
      )}
      {isOpen && (
        <>
          {select("result", "Result", named("Any result", RESULTS))}
          {select("reason", "Reason", named("Any reason", REASONS))}
          {select("retried", "Rerun", [
            ["", "Rerun or not"],
            ["false", "Not rerun"],
            ["true", "Rerun"],
          ])}
          {select("dismissed", "Dismissed", [
            ["", "Dismissed or not"],
            ["false", "Not dismissed"],
            ["true", "Dismissed"],
          ])}
          <Filter name="pool" label="Pool" replaces="quota" />
          <Filter name="quota" label="Quota" replaces="pool" />
          <Filter name="server" label="Worker" />
          <Select
            label="Order"
            value={order}
            choices={[
              ["newest", "Newest first"],
              ["oldest", "Oldest first"],
            ]}
            query={(value) => ({ order: value })}
          />
        </>
      )}
    </div>
  );
}
