import type { UsageGap, UsageHistory } from "../api/types";
import { plural, words } from "../format";

const REASONS: Partial<Record<UsageGap, string>> = {
  expired: "Part of this range is no longer kept, so the totals are too low.",
  ledger_full: "The usage history was full, so some tenants are too low or missing.",
  largest_only:
    "Only the largest tenants of each minute or hour are known, so some are too low or missing.",
};

/** Says why a report is not exact. A list that is only cut short still has exact numbers. */
export function UsageGaps({ history }: { history: Pick<UsageHistory, "incomplete" | "tenants"> }) {
  const { incomplete = [], tenants } = history;
  const reasons = incomplete
    .filter((gap) => gap !== "limit")
    .map((gap) => REASONS[gap] ?? `${words(gap)}.`);
  return (
    <>
      {reasons.length > 0 && (
        <p class="notice warn">This report is incomplete. {reasons.join(" ")}</p>
      )}
      {incomplete.includes("limit") && (
        <small>
          This page reads the largest {plural(tenants?.length ?? 0, "tenant")}. The CSV also lists
          the others.
        </small>
      )}
    </>
  );
}
