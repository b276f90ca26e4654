import { resource } from "../api/http";
import type { EventDefinition, Limit } from "../api/types";
import { describeLimit } from "../format";
import { usePoll } from "../state/poll";
import { Card, LoadState } from "./layout";
import { Table } from "./table";
import { Badge } from "./values";

/** Why the event does not get a limit of its category, if so. Limits are never merged. */
function exclusion({ limits, quota, inherit_rates }: EventDefinition, inherited: Limit) {
  const { type, key } = inherited;
  if (limits.some((own) => own.enabled && own.type === type && own.key === key))
    return "Replaced by the event's own";
  if (quota && (type === "job" || type === "queue")) return `Replaced by quota ${quota}`;
  return type === "rate" && inherit_rates === false ? "Dropped by the event" : undefined;
}

/** `category` is the saved one, since the draft's may be half typed. */
export function CategoryLimits({ category, draft }: { category: string; draft: EventDefinition }) {
  const state = usePoll<{ limits: Limit[] }>(resource("categories", category));
  return (
    <Card title={`Limits from category ${category}`}>
      <LoadState {...state} />
      {state.data && (
        <Table
          rows={state.data.limits.filter(({ enabled }) => enabled)}
          rowKey={(_, index) => index}
          empty={<p class="body muted">The category sets none.</p>}
          columns={[
            { title: "Limit", cell: describeLimit },
            {
              title: "Effect",
              cell(limit) {
                const why = exclusion(draft, limit);
                return <Badge tone={why ? "neutral" : "info"}>{why ?? "Applies"}</Badge>;
              },
            },
          ]}
        />
      )}
    </Card>
  );
}
