// The search box for a job's ID, or for the end of a generated one, which is all that tables show.
import { useState } from "preact/hooks";
import { get, resource, toApiError, withQuery } from "../api/http";
import type { Job, Page } from "../api/types";
import { href } from "../state/route";
import { dialog, LoadingDialog, ResultDialog } from "./dialog";
import { Link } from "./values";

/** The CLI accepts the same. A generated ID may have a number after a hyphen or a colon. */
const SHORT_ID = /^[0-9a-f:-]{8,35}$/;
const MATCHES_LISTED_MAX = 10;

async function exists(id: string) {
  try {
    return Boolean(await get(resource("jobs", id)));
  } catch (error) {
    if (toApiError(error).status !== 404) throw error;
    return false;
  }
}

/** Each request reads a bounded number of jobs, so only the last page shows that a match is unique. */
async function matchesOf(short_id: string) {
  const ids: string[] = [];
  let after: string | undefined;
  do {
    const query = { short_id, limit: MATCHES_LISTED_MAX, after };
    const page = await get<Page<Job>>(withQuery("jobs", query));
    ids.push(...page.items.map(({ id }) => id));
    after = page.after;
  } while (after && ids.length < 2);
  return ids;
}

async function open(id: string) {
  const matches = SHORT_ID.test(id) && !(await exists(id)) ? await matchesOf(id) : [];
  if (matches.length < 2) {
    location.hash = href("jobs", matches[0] ?? id);
    return;
  }
  dialog.set(
    <ResultDialog title={`Several IDs end with ${id}`}>
      <p>Choose a job, or type more of its ID.</p>
      {matches.map((match) => (
        <Link key={match} to="jobs" id={match} />
      ))}
    </ResultDialog>,
  );
}

export function OpenJob() {
  const [isSearching, setSearching] = useState(false);
  async function submit(event: Event) {
    event.preventDefault();
    const typed = new FormData(event.target as HTMLFormElement).get("id") as string;
    setSearching(true);
    try {
      await open(typed.trim().replace(/^(…|\.{3})/, ""));
    } catch (error) {
      dialog.set(<LoadingDialog title="The search failed" error={toApiError(error)} />);
    }
    setSearching(false);
  }
  return (
    <form class="actions" onSubmit={(event) => void submit(event)}>
      <input name="id" aria-label="Job ID" placeholder="Job ID, or its end" required />
      <button disabled={isSearching}>Open</button>
    </form>
  );
}
