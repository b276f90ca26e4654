// Shared timers, which make the renewals of many leases fall into the same batch.
import { Table } from "../base/table";
import { now } from "../base/time";

/** The share of the lease in which work may run. The rest is its time to stop. */
export const USABLE_SHARE = 5 / 6;

/** By the time at which they are due. An empty group stays, because the next permit will join it. */
const groups = new Map<number, Table<() => void>>();
let lastKey = 0;

/**
 * Calls `renew` between a sixth and a third of the lease after its last renewal.
 * Returns a function that cancels this.
 */
export function scheduleRenewal(renew: () => void, renewedAt: number, leaseMs: number): () => void {
  const stepMs = Math.floor(leaseMs / 6);
  const due = (Math.floor(renewedAt / stepMs) + 2) * stepMs;
  const group = groups.get(due) ?? newGroup(due);
  const key = ++lastKey;
  group.set(key, renew);
  return () => group.take(key);
}

function newGroup(due: number): Table<() => void> {
  const group = new Table<() => void>();
  groups.set(due, group);
  const fire = () => {
    groups.delete(due);
    for (const renew of group.values()) renew();
  };
  // A timer can be a millisecond early, which would put the next renewal into an earlier group.
  setTimeout(fire, Math.max(0, Math.ceil(due - now()) + 1));
  return group;
}
