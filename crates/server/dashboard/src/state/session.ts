import { get } from "../api/http";
import type { Session } from "../api/types";
import { parseQuotaBucket } from "../ids";
import { createStore } from "./store";

export const session = createStore<Session | undefined>(undefined);

export async function refreshSession() {
  session.set(await get<Session>("session"));
}

export const useIsAdmin = () => session.use()?.role === "admin";

export function useCanSetLimits() {
  const { role, limits } = session.use() ?? {};
  return role === "admin" || (role === "submitter" && Boolean(limits));
}

/** A bound key may back off only the events and keys that it lists. */
export function useCanBackOff(pool: string) {
  const { events = [], capacity_keys = [] } = session.use() ?? {};
  const listed = [
    ...events.map((event) => `event:${event}`),
    ...capacity_keys.flatMap((key) => [`cap:${key}`, `rate:${key}`]),
  ];
  const quota = parseQuotaBucket(pool)?.quota;
  return useCanSetLimits() && (!listed.length || listed.includes(quota ? `cap:${quota}` : pool));
}

export function useCanSubmit(event?: string | null) {
  const { role, events = [] } = session.use() ?? {};
  return (
    role === "admin" || (role === "submitter" && (!events.length || events.includes(event ?? "")))
  );
}
