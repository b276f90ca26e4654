import { get } from "../api/http";
import type { Session } from "../api/types";
import { createStore } from "./store";

export const session = createStore<Session | undefined>(undefined);

export async function refreshSession() {
  session.set(await get<Session>("session"));
}

export const useIsAdmin = () => session.use()?.role === "admin";

export function useCanSubmit(event?: string | null) {
  const { role, events = [] } = session.use() ?? {};
  return (
    role === "admin" || (role === "submitter" && (!events.length || events.includes(event ?? "")))
  );
}
