import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, type Query, withQuery } from "../api/http";
import type { Page } from "../api/types";
import { usePoll } from "../state/poll";
import { Empty, LoadState } from "./layout";

export const PAGE_SIZE = 50;
const SCAN_REQUESTS_MAX = 25;

export interface Column<T> {
  title: string;
  cell: (row: T, index: number) => ComponentChildren;
  kind?: "numeric" | "buttons" | "wide";
  sort?: string;
  /** Hides the column while all its cells are empty. */
  optional?: boolean;
}

interface Props<T> {
  columns: (Column<T> | false)[];
  rowKey: (row: T, index: number) => string | number;
  empty?: ComponentChildren;
  sorting?: { by: string; descending: boolean; onSort: (by: string) => void };
}

export const byId = (row: { id: string | number }) => row.id;

export function Table<T>({ rows, rowKey, empty, sorting, ...props }: Props<T> & { rows: T[] }) {
  if (!rows.length) return <>{empty}</>;
  const columns = props.columns
    .filter((column) => column !== false)
    .filter(({ optional, cell }) => !optional || rows.some(cell));
  const direction = sorting?.descending ? "descending" : "ascending";
  return (
    // Focusable, so that the keyboard can scroll it.
    <div class="scroll" tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind, sort }) => (
              <th
                key={title}
                scope="col"
                class={kind}
                aria-sort={sort && sort === sorting?.by ? direction : undefined}
              >
                {sort ? <button onClick={() => sorting?.onSort(sort)}>{title}</button> : title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <tr key={rowKey(row, index)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind} data-label={title}>
                  {cell(row, index)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function Pager({
  label,
  previous,
  next,
}: {
  label: string;
  previous?: () => void;
  next?: () => void;
}) {
  if (!previous && !next) return null;
  return (
    <footer>
      <span class="muted">{label}</span>
      <div class="actions">
        <button disabled={!previous} onClick={previous}>
          Previous
        </button>
        <button disabled={!next} onClick={next}>
          Next
        </button>
      </div>
    </footer>
  );
}

/** A filtered page can be empty without being the last, so this follows the cursor. */
async function scan<T>(path: string, query: Query, after?: string): Promise<Page<T>> {
  const items: T[] = [];
  for (let sent = 0; sent < SCAN_REQUESTS_MAX && items.length < PAGE_SIZE; sent++) {
    const limit = PAGE_SIZE - items.length;
    const page = await get<Page<T>>(withQuery(path, { ...query, limit, after }));
    items.push(...page.items);
    after = page.after;
    if (!after) break;
  }
  return { items, after };
}

/** Polls one page of a list route. `first` is the cursor of the first page. */
export function usePages<T>(path: string, query: Query = {}, first?: string) {
  const [cursors, setCursors] = useState<string[]>([]);
  const after = cursors.at(-1) ?? first;
  const page = usePoll(withQuery(path, { ...query, after }), () => scan<T>(path, query, after));
  const next = page.data?.after;
  const pager = {
    label: `Page ${cursors.length + 1}`,
    previous: cursors.length ? () => setCursors(cursors.slice(0, -1)) : undefined,
    next: next ? () => setCursors([...cursors, next]) : undefined,
  };
  return { page, pager };
}

/** A polled list route. Change its `key` with the query to return to the first page. */
export function PagedTable<T>({
  path,
  query,
  empty,
  ...props
}: Props<T> & { path: string; query?: Query }) {
  const { page, pager } = usePages<T>(path, query);
  const { previous, next } = pager;
  const gap = (
    <Empty title="No matches on this page">
      {next ? "Select Next to search further." : "Select Previous to go back."}
    </Empty>
  );
  return (
    <>
      <LoadState {...page} />
      {page.data && (
        <Table {...props} rows={page.data.items} empty={next || previous ? gap : empty} />
      )}
      <Pager {...pager} />
    </>
  );
}
