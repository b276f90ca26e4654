// The IDs of pools and windows (S9, S78). No other module knows their prefixes.
import type { QuotaRate } from "./api/types";

/** What the server sends in place of a name that the key may not see. */
export const REDACTED = "<redacted>";

/** Whether the text can be the ID of an event, a job or a worker. */
export const isId = (text: string) => /^[\w.:-]{1,64}$/.test(text);

/** Whether the text can be the name of a tenant, a quota or a key. */
export const isKey = (text: string) =>
  /^\P{Cc}+$/u.test(text) && new TextEncoder().encode(text).length <= 128;

export function isPoolId(text: string) {
  const [, kind, name = ""] = /^(cap|event|job|node):(.*)$/s.exec(text) ?? [];
  if (kind !== "node") return kind === "cap" ? isKey(name) : isId(name);
  const parts = name.split("@");
  return parts.length === 2 && parts.every(isId);
}

/** A bucket has a window, but no jobs of its own. */
export const isBucket = (id: string) => id.startsWith("rate:") || id.startsWith("quota:");

export const isEventPool = (id?: string | null) => Boolean(id?.startsWith("event:"));

/** Splits `quota:NAME/UNIT/LENGTH[/TENANT]`. */
export function parseQuotaBucket(id: string) {
  const [, name, rate = "", tenant] = /^quota:([^/]+)\/([^/]+\/[^/]+)(?:\/(.+))?$/s.exec(id) ?? [];
  return name
    ? { quota: name.replaceAll("%2F", "/").replaceAll("%25", "%"), rate, tenant }
    : undefined;
}

/** Whether `GET /v1/usage` accepts the ID. A quota's further rates are recorded under its pool. */
export const hasHistory = (id: string) => /^(cap|event|rate):/.test(id);

/** `tokens/60s` or `tokens/month`, as in window IDs and the usage history. */
export const rateKey = ({ unit, per_seconds, period }: QuotaRate) =>
  `${unit}/${period ?? `${per_seconds}s`}`;

export const quotaPool = (name: string) => `cap:${name}`;
export const eventPool = (event: string) => `event:${event}`;
export const sharedBucket = (key: string) => `rate:${key}`;

/** The IDs that a name may stand for: itself if it is one, or else each kind with that name. */
export const candidateIds = (name: string) =>
  /^(cap|event|rate|quota|node|job):./s.test(name)
    ? [name]
    : [quotaPool(name), eventPool(name), sharedBucket(name)];

/** The quota or capacity key that a pool is named after. */
export const keyOfPool = (id?: string | null) => /^cap:(.*)/s.exec(id ?? "")?.[1];

/** A cost names either a unit or a window. */
export const isWindowId = (name: string) => name.includes(":");

/** In work of `quota`, a `cap:` ID is that quota or an ancestor, and never a capacity key. */
export const quotaOfPool = (id: string, quota?: string | null) =>
  quota ? keyOfPool(id) : undefined;

export const quotaOfWindow = (id: string, quota?: string | null) =>
  quotaOfPool(id, quota) ?? parseQuotaBucket(id)?.quota;

/** Pages filter jobs by a quota's name, and the API by its pool. */
export const byPool = ({ quota, ...filter }: Record<string, string | undefined>) =>
  quota ? { ...filter, pool: quotaPool(quota) } : filter;
