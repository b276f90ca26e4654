import type { AuditEntry, Plan, QuotaRate } from "../api/types";
import { Card, Empty } from "../components/layout";
import { type Column, PagedTable } from "../components/table";
import { Badge, Link, TenantLink, Time } from "../components/values";
import { describePlan, describeRateFully, nameWindow, number, unitName, words } from "../format";

function action({ operation, action }: AuditEntry) {
  // Keys and quotas are recorded as `put_settings`, which older clients understand.
  const name = operation ?? action;
  return <Badge>{words(name.replace(/^put_/, "save_").replace(/^retry_/, "rerun_"))}</Badge>;
}

function target({ operation, target, quota, tenant }: AuditEntry) {
  const isJob = operation === "promote_job" || operation === "replace_job";
  if (isJob) return <Link to="jobs" id={target} />;
  if (!quota) return target ? nameWindow(target) : "–";
  return (
    <>
      {operation === "delete_quota" ? quota : <Link to="quotas" id={quota} />}
      {tenant && (
        <small>
          Tenant <TenantLink quota={quota} tenant={tenant} />
        </small>
      )}
    </>
  );
}

function quotaValue(field: string, value: unknown) {
  if (field === "follow_vendor") return value ? "yes" : "no";
  if (typeof value === "number") return number(value);
  if (!value) return "none";
  if (typeof value === "string") return value;
  if (field === "units") return (value as string[]).map(unitName).join(", ");
  if (field === "parents") return (value as string[]).join(", ");
  const parts = Array.isArray(value)
    ? (value as QuotaRate[]).map(describeRateFully)
    : Object.entries(value as Record<string, Plan>).map(
        ([name, plan]) => `${name}: ${describePlan(plan, describeRateFully)}`,
      );
  return parts.join(" · ") || "none";
}

function change({ operation, change, description, before, after }: AuditEntry) {
  const sides = [before, after].filter((side) => side != null);
  // The summary of a credit or a pause already has all its values.
  const hasValues = ["put_quota", "delete_quota", "assign_plan"].includes(operation ?? "");
  const fields = hasValues ? Object.keys({ ...before, ...after }) : [];
  return (
    <>
      {description ?? change ?? "–"}
      {fields.map((field) => (
        <small key={field}>
          {field}: {sides.map((side) => quotaValue(field, side[field])).join(" → ")}
        </small>
      ))}
    </>
  );
}

const COLUMNS: Column<AuditEntry>[] = [
  { title: "Time", cell: ({ at }) => <Time at={at} /> },
  { title: "Actor", cell: ({ actor }) => actor ?? "–" },
  { title: "Action", cell: action },
  { title: "Target", cell: target },
  { title: "Change", kind: "wide", cell: change },
];

export function AuditView() {
  return (
    <Card title="Audit log" aside="Newest first">
      <PagedTable
        path="audit"
        query={{ values: "true" }}
        columns={COLUMNS}
        rowKey={(entry) => entry.number}
        empty={
          <Empty title="No changes yet">
            Edits, overrides and resets are recorded here. Start by{" "}
            <a href="#/events">creating an event</a>.
          </Empty>
        }
      />
    </Card>
  );
}
