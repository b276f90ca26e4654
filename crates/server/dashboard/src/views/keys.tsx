import { request, resource } from "../api/http";
import type { ApiKey } from "../api/types";
import { Confirm, DialogButton } from "../components/dialog";
import { Card, Empty } from "../components/layout";
import { byId, type Column, PagedTable } from "../components/table";
import { Badge, Time } from "../components/values";
import { NewKeyDialog } from "../dialogs/new-key";
import { duration, list, number, words } from "../format";
import { session } from "../state/session";

function describeRestrictions(key: ApiKey) {
  const names = (label: string, values: string[] | null | undefined, none: string) =>
    values && (values.length ? `${label} ${values.join(", ")}` : none);
  return [
    key.read === "bound" && "Reads only its quotas, events and tenants",
    key.read === "own" && "Reads only its own work",
    names("Targets", key.targets, "Only permits"),
    names("Groups", key.groups, "No groups"),
    names("Tenants", key.tenants, "No tenants"),
    key.priority_max != null && `Priority up to ${key.priority_max}`,
    key.unfinished_max != null && `Up to ${number(key.unfinished_max)} unfinished jobs`,
    key.backoff_max_s != null && `Backoff up to ${duration(key.backoff_max_s)}`,
  ]
    .filter(Boolean)
    .join(" · ");
}

const COLUMNS: Column<ApiKey>[] = [
  {
    title: "Key",
    cell: ({ id, owner }) => (
      <>
        <b>{id}</b>
        {owner !== id && <small>Owner: {owner}</small>}
      </>
    ),
  },
  {
    title: "Role",
    cell: ({ role, limits }) => (
      <>
        <Badge tone={role === "admin" ? "info" : "neutral"}>{words(role)}</Badge>
        {limits && role !== "admin" && <small>May set limits</small>}
      </>
    ),
  },
  {
    title: "Bound to",
    cell: ({ role, events = [], capacity_keys = [], server }) =>
      list(
        ...events.map((id) => `event ${id}`),
        ...capacity_keys.map((key) => `${role === "billing" ? "quota" : "quota or key"} ${key}`),
        server && `worker ${server}`,
      ) || "–",
  },
  { title: "Restrictions", kind: "wide", optional: true, cell: describeRestrictions },
  { title: "Created", cell: (key) => <Time at={key.created_at} /> },
  {
    title: "Expires",
    cell: (key) => (key.expired ? <Badge tone="bad">Expired</Badge> : <Time at={key.expires_at} />),
  },
  {
    title: "Actions",
    kind: "buttons",
    cell: ({ id }) => (
      <Confirm
        label="Revoke"
        title={`Revoke ${id}?`}
        done="Key revoked"
        onSubmit={() => request("DELETE", resource("keys", id))}
      >
        Everything that uses this key loses access
        {id === session.get()?.key && ", including this page"}. This cannot be undone.
      </Confirm>
    ),
  },
];

export function KeysView() {
  const { auth, key } = session.use() ?? {};
  if (!key) {
    return (
      <Card title="API keys">
        {auth === "off" ? (
          <Empty title="Authentication is off">
            Start the nodes with <code>FERMATA_BOOTSTRAP_KEY</code> to use API keys.
          </Empty>
        ) : (
          <Empty title="You are not logged in">
            <a href="#/login">Log in</a> with an admin key to manage keys.
          </Empty>
        )}
      </Card>
    );
  }
  return (
    <Card
      title="API keys"
      aside={
        <DialogButton label="New key" primary>
          <NewKeyDialog />
        </DialogButton>
      }
    >
      <PagedTable
        path="keys"
        columns={COLUMNS}
        rowKey={byId}
        empty={
          <Empty title="No keys yet">
            Select New key to create one for each person, service and worker.
          </Empty>
        }
      />
    </Card>
  );
}
