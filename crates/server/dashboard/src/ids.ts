// The IDs of pools and windows (S9, S78).

/** A bucket has a window, but no jobs of its own. */
export const isBucket = (id: string) => id.startsWith("rate:") || id.startsWith("quota:");

/** Splits `quota:NAME/UNIT/LENGTH[/TENANT]`. */
export function parseQuotaBucket(id: string) {
  const [, name, tenant] = /^quota:([^/]+)\/[^/]+\/[^/]+(?:\/(.+))?$/s.exec(id) ?? [];
  return name ? { quota: name.replaceAll("%2F", "/").replaceAll("%25", "%"), tenant } : undefined;
}
