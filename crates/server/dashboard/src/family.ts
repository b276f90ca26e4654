// Arranges one page of quotas as trees.
import type { StoredQuota } from "./api/types";

export interface Member {
  quota: StoredQuota;
  /** The quotas that it stands under, outermost first. */
  above: StoredQuota[];
  /** The quotas that stand directly under it. */
  below: StoredQuota[];
}

/** Puts each quota under its first parent on the page. The family with the highest `rank` leads. */
export function arrange(quotas: StoredQuota[], rank: (quota: StoredQuota) => number) {
  const names = new Set(quotas.map(({ name }) => name));
  const under = (parent?: string) =>
    quotas.filter(({ parents }) => parents?.find((name) => names.has(name)) === parent);
  const highest = (family: Member[]) => Math.max(...family.map(({ quota }) => rank(quota)));
  function trees(siblings: StoredQuota[], above: StoredQuota[]): Member[] {
    const families = siblings.map((quota) => {
      const below = under(quota.name);
      return [{ quota, above, below }, ...trees(below, [...above, quota])];
    });
    return families.sort((a, b) => highest(b) - highest(a)).flat();
  }
  return trees(under(), []);
}
