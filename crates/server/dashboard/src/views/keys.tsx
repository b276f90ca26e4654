import { useState } from "preact/hooks";
import { request, resource } from "../api/http";
import type { ApiKey } from "../api/types";
import {
  closeDialog,
  Confirm,
  Dialog,
  dialog,
  DialogButton,
  FormDialog,
} from "../components/dialog";
import { Fields } from "../components/form";
import { Card, Empty } from "../components/layout";
import { byId, type Column, PagedTable } from "../components/table";
import { Badge, Time } from "../components/values";
import { list, words } from "../format";
import { serverNow } from "../state/clock";
import { session } from "../state/session";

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
    cell: ({ events = [], capacity_keys = [], server }) =>
      list(
        ...events.map((id) => `event ${id}`),
        ...capacity_keys.map((key) => `key ${key}`),
        server && `server ${server}`,
      ) || "–",
  },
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

function SecretDialog({ secret }: { secret: string }) {
  return (
    <Dialog title="Copy the key now">
      <div class="stack">
        <p>It is shown only once. The cluster stores a hash of it.</p>
        <textarea
          aria-label="Secret"
          readOnly
          value={secret}
          onFocus={(event) => event.currentTarget.select()}
        />
        <div class="actions end">
          <button class="primary" onClick={closeDialog}>
            Done
          </button>
        </div>
      </div>
    </Dialog>
  );
}

interface Draft {
  role: string;
  events?: string;
  capacity_keys?: string;
  limits?: boolean;
  server?: string;
  /** Days from now. */
  expires_at?: number;
}

const split = (text?: string) => text?.split(",").map((item) => item.trim());

function newSecret() {
  const bytes = [...crypto.getRandomValues(new Uint8Array(32))];
  return `fermata_${bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

function NewKeyDialog() {
  // A fixed secret and expiry make it safe to submit again after a lost response.
  const [secret] = useState(newSecret);
  const [openedAt] = useState(serverNow);
  const [draft, setDraft] = useState<Draft>({ role: "viewer" });
  const submitter = draft.role === "submitter";
  const worker = draft.role === "worker";
  async function create() {
    const { events, capacity_keys, limits, server, expires_at, ...rest } = draft;
    await request("POST", "keys", {
      secret,
      ...rest,
      ...(submitter && { events: split(events), capacity_keys: split(capacity_keys), limits }),
      ...(worker && { server }),
      expires_at: expires_at && new Date(openedAt + expires_at * 86_400_000),
    });
    dialog.set(<SecretDialog secret={secret} />);
  }
  const many = { placeholder: "Any", hint: "Separated by commas" };
  return (
    <FormDialog title="New API key" submit="Create" done="Key created" onSubmit={create}>
      <Fields
        value={draft}
        onChange={setDraft}
        specs={{
          id: { label: "ID", required: true },
          role: {
            label: "Role",
            options: ["viewer", "submitter", "worker", "admin"].map((role) => [role, words(role)]),
          },
          expires_at: {
            label: "Expires",
            options: [
              [undefined, "Never"],
              [1, "In 1 day"],
              [30, "In 30 days"],
              [90, "In 90 days"],
              [365, "In 1 year"],
            ],
          },
          owner: {
            label: "Owner",
            placeholder: "Same as the ID",
            hint: "To rotate a key, reuse its owner",
          },
          events: submitter && { label: "Events", ...many },
          capacity_keys: submitter && { label: "Quotas and capacity keys", ...many },
          limits: submitter && { label: "May set limits on a launch", kind: "checkbox" },
          server: worker && { label: "Server", placeholder: "Any" },
        }}
      />
    </FormDialog>
  );
}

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
