import { useState } from "preact/hooks";
import { ApiError, get, resource, toApiError } from "../api/http";
import type { Impact, Schemas } from "../api/types";
import { dialog, FormDialog } from "../components/dialog";
import { Field } from "../components/form";
import { candidateIds } from "../ids";
import { impactPath } from "../state/impact";
import { useQuotaList } from "../state/quota";
import { useStream } from "../state/stream";
import { OverrideDialog } from "./override";

const SUGGESTIONS_MAX = 200;

/** Gives `undefined` if the request fails with `status`. */
async function getUnless<T>(status: number, path: string) {
  try {
    return await get<T>(path);
  } catch (error) {
    if (toApiError(error).status === status) return undefined;
    throw error;
  }
}

/** A bare name must match exactly one ID in use. A full ID may be unused, to block it in advance. */
async function resolve(name: string) {
  const ids = candidateIds(name);
  if (ids.length === 1) return name;
  // A key's name may be invalid as an event's.
  const impacts = await Promise.all(ids.map((id) => getUnless<Impact>(400, impactPath(id))));
  const used = ids.filter((_, index) => impacts[index]?.in_use);
  if (used.length === 1) return used[0]!;
  if (used.length) {
    throw new ApiError(`"${name}" is ambiguous. Enter ${used.join(" or ")}.`, 0, "name");
  }
  const similar = [...new Set(impacts.flatMap((impact) => impact?.suggestion ?? []))];
  const advice = similar.length
    ? `Did you mean ${similar.join(" or ")}?`
    : `To override one in advance, enter its ID, such as ${ids[0]}.`;
  throw new ApiError(`No pool, rate bucket or quota is named "${name}". ${advice}`, 0, "name");
}

/** Asks what to override, and continues in the dialog of that pool, bucket or quota. */
export function NewOverrideDialog() {
  const [name, setName] = useState("");
  const { pools } = useStream(["pools"], { sort: "status", limit: SUGGESTIONS_MAX });
  const quotas = useQuotaList().data?.items ?? [];
  const suggestions = [
    ...(pools?.rows.flatMap(({ id, quota }) => (quota ? [] : id)).sort() ?? []),
    ...quotas.map((quota) => quota.name),
  ];
  async function proceed() {
    const opened = dialog.get();
    const id = await resolve(name);
    const current = await getUnless<Schemas["OverrideView"]>(404, resource("overrides", id));
    if (dialog.get() === opened) dialog.set(<OverrideDialog id={id} current={current?.override} />);
  }
  return (
    <FormDialog title="New override" submit="Continue" onSubmit={proceed}>
      <Field
        name="name"
        label="Pool, rate bucket or quota"
        hint="The name of an event, key or quota, or an ID from the list of pools"
        suggestions={suggestions}
        required
        value={name}
        onChange={(text) => setName(String(text ?? ""))}
      />
    </FormDialog>
  );
}
