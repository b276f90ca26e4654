// The cluster's explanation of why a job waits.
import { jobPath } from "../protocol";
import { bodyOf } from "./answer";
import type { Cluster } from "./cluster";
import type { Signal } from "./signal";

interface Gate {
  gate: string;
  open: boolean;
  id?: string;
  opens_at?: string;
  backoff_until?: string;
  tenant?: string;
  running?: number;
  amount?: number;
  holders?: string[];
}

export interface Why {
  times_out_at?: string;
  position?: number;
  gates?: Gate[];
}

const HOLDERS_MAX = 3;

export async function readWhy(cluster: Cluster, job: string, signal: Signal): Promise<Why> {
  return bodyOf(await cluster.send({ method: "GET", path: `${jobPath(job)}/why` }, { signal }));
}

export function describe({ gates = [], position }: Why): string {
  const causes = gates.filter(({ open }) => !open).map(describeGate);
  if (position) causes.push(`${position} ahead in the queue`);
  return causes.join("; ") || "no limit blocks it now";
}

function describeGate(gate: Gate): string {
  const owner = gate.tenant ? ` of tenant "${gate.tenant}"` : "";
  if (gate.gate === "slot") {
    const holders = gate.holders?.slice(0, HOLDERS_MAX).join(", ");
    return `${gate.running} of ${gate.amount} slots${owner} are taken${holders ? ` (${holders})` : ""}`;
  }
  if (gate.backoff_until) return `the vendor's backoff lasts until ${gate.backoff_until}`;
  const until = gate.opens_at ? ` until ${gate.opens_at}` : "";
  return `${gate.gate} ${gate.id}${owner} has no room${until}`;
}
