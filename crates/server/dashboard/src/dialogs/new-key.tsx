import { useState } from "preact/hooks";
import { ApiError, request } from "../api/http";
import type { Warned } from "../api/types";
import { dialog, FormDialog, ResultDialog } from "../components/dialog";
import { Fields, integer, type Specs } from "../components/form";
import { messagesOf, Warnings } from "../components/warnings";
import { words } from "../format";
import { serverNow } from "../state/clock";

function SecretDialog({ secret, warnings }: { secret: string; warnings: string[] }) {
  return (
    <ResultDialog title="Copy the key now">
      <p>It is shown only once. The cluster stores a hash of it.</p>
      <textarea
        aria-label="Secret"
        readOnly
        value={secret}
        onFocus={(event) => event.currentTarget.select()}
      />
      <Warnings messages={warnings} />
    </ResultDialog>
  );
}

interface Identity {
  id?: string;
  role: string;
  owner?: string;
  /** Days from now. */
  expires_at?: number;
  events?: string;
  capacity_keys?: string;
  limits?: boolean;
  server?: string;
  isolated?: boolean;
}

/** An empty list allows nothing and an absent one everything, so each list has a mode. */
const LISTS = {
  targets: { label: "Targets", names: "Workers and groups", none: "None: only permits" },
  groups: { label: "Groups", names: "Group names", none: "None" },
  tenants: { label: "Tenants", names: "Tenant names", none: "None" },
};
type ListName = keyof typeof LISTS;

type Restrictions = Partial<
  Record<ListName, string> & Record<`${ListName}_mode`, "none" | "listed">
> & {
  read?: "all" | "own";
  priority_max?: number;
  unfinished_max?: number;
  backoff_max_s?: number;
};

/** The values of `fermata key create --isolated`. */
function isolation({ role, id, owner = id, events }: Identity): Restrictions {
  if (role === "viewer") return { read: "own" };
  const common = { read: "own", backoff_max_s: 60 } as const;
  if (role === "worker") return { ...common, groups_mode: "listed", groups: owner };
  return {
    ...common,
    targets_mode: events ? "listed" : "none",
    targets: owner,
    tenants_mode: "listed",
    tenants: owner,
    priority_max: 0,
    unfinished_max: 1000,
  };
}

const split = (text?: string) => text?.split(",").map((item) => item.trim());

const isRestrictable = (role: string) => role !== "admin" && role !== "billing";

const hasBindings = ({ role }: Identity, { read }: Restrictions) =>
  role === "submitter" || read === "own";

function body(identity: Identity, restrictions: Restrictions) {
  const { id, role, owner, events, capacity_keys, limits, server, isolated } = identity;
  const { read, priority_max, unfinished_max, backoff_max_s } = restrictions;
  if (isolated && role === "submitter" && !events && !capacity_keys) {
    throw new ApiError("An isolated submitter needs a quota or an event.", 400, "capacity_keys");
  }
  const names = (list: ListName) => {
    const mode = restrictions[`${list}_mode`];
    return mode && (mode === "none" ? [] : split(restrictions[list]));
  };
  return {
    ...{ id, role, owner, read, priority_max, unfinished_max, backoff_max_s },
    ...{ targets: names("targets"), groups: names("groups"), tenants: names("tenants") },
    ...(hasBindings(identity, restrictions) && {
      events: split(events),
      capacity_keys: split(capacity_keys),
    }),
    ...(role === "submitter" && { limits }),
    ...(role === "worker" && { server }),
    ...(role === "billing" && { capacity_keys: split(capacity_keys) }),
  };
}

function identitySpecs(identity: Identity, restrictions: Restrictions): Specs {
  const { role } = identity;
  const bound = hasBindings(identity, restrictions);
  const unbound = role === "submitter" && !identity.events && !identity.capacity_keys;
  const many = { placeholder: unbound ? "Any" : "None", hint: "Separated by commas" };
  return {
    id: { label: "ID", required: true },
    role: {
      label: "Role",
      options: ["viewer", "submitter", "worker", "billing", "admin"].map((name) => [
        name,
        words(name),
      ]),
      hint: role === "billing" ? "Assigns plans and grants credits" : undefined,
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
    events: bound && { label: "Events", ...many },
    capacity_keys:
      role === "billing"
        ? { label: "Quotas", hint: many.hint, required: true }
        : bound && { label: "Quotas and capacity keys", ...many },
    server: role === "worker" && { label: "Worker ID", placeholder: "Any" },
    limits: role === "submitter" && { label: "May set the limits of its jobs", kind: "checkbox" },
    isolated: isRestrictable(role) && { label: "Isolated from other teams", kind: "checkbox" },
  };
}

function restrictionSpecs(role: string, restrictions: Restrictions): Specs {
  const list = (name: ListName): Specs => ({
    [`${name}_mode`]: {
      label: LISTS[name].label,
      options: [
        [undefined, "Any"],
        ["listed", "Only those listed"],
        ["none", LISTS[name].none],
      ],
    },
    [name]: restrictions[`${name}_mode`] === "listed" && {
      label: LISTS[name].names,
      hint: "Separated by commas",
      required: true,
    },
  });
  return {
    read: {
      label: "Reads",
      options: [
        [undefined, "Its quotas, events and tenants, if it lists any"],
        ["all", "Everything"],
        ["own", "Only its own work"],
      ],
    },
    backoff_max_s: role !== "viewer" && integer("Max backoff (seconds)", "No limit"),
    ...(role === "worker" && list("groups")),
    ...(role === "submitter" && {
      priority_max: integer("Max priority", "No limit"),
      unfinished_max: integer("Max unfinished jobs", "No limit"),
      ...list("tenants"),
      ...list("targets"),
    }),
  };
}

function newSecret() {
  const bytes = [...crypto.getRandomValues(new Uint8Array(32))];
  return `fermata_${bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

export function NewKeyDialog() {
  // A fixed secret and expiry make it safe to submit again after a lost response.
  const [secret] = useState(newSecret);
  const [openedAt] = useState(serverNow);
  const [identity, setIdentity] = useState<Identity>({ role: "viewer" });
  // The preset follows the owner and the events, except in the fields that the user has edited.
  const [edits, setEdits] = useState<Restrictions>({});
  const { role, isolated, expires_at } = identity;
  const restrictions = isRestrictable(role)
    ? { ...(isolated && isolation(identity)), ...edits }
    : {};
  function changeIdentity(next: Identity) {
    if (next.role !== role || next.isolated !== isolated) setEdits({});
    setIdentity(next);
  }
  function changeRestrictions(next: Restrictions) {
    const changed = Object.entries(next).filter(
      ([name, value]) => value !== restrictions[name as keyof Restrictions],
    );
    setEdits({ ...edits, ...Object.fromEntries(changed) });
  }
  async function create() {
    const { data } = await request<Warned>("POST", "keys", {
      ...body(identity, restrictions),
      secret,
      expires_at: expires_at && new Date(openedAt + expires_at * 86_400_000),
    });
    dialog.set(<SecretDialog secret={secret} warnings={messagesOf(data)} />);
  }
  return (
    <FormDialog title="New API key" submit="Create" onSubmit={create}>
      <Fields
        value={identity}
        onChange={changeIdentity}
        specs={identitySpecs(identity, restrictions)}
      />
      {isRestrictable(role) && (
        <>
          <h3>Restrictions</h3>
          <Fields
            value={restrictions}
            onChange={changeRestrictions}
            specs={restrictionSpecs(role, restrictions)}
          />
        </>
      )}
    </FormDialog>
  );
}
