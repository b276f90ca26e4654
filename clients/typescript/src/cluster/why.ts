// The cluster's explanation of why a job waits.
import type { Signal } from "../base/signal";
import { jobPath } from "../base/thread-messages";
import { formatAmount, rateName } from "../base/wording";
import { bodyOf } from "../http/api-response";
import type { Cluster } from "./shared";

export interface Gate {
  gate: string;
  open: boolean;
  name?: string;
  opens_at?: string;
  backoff_until?: string;
  tenant?: string;
  running?: number;
  amount?: number;
  holders?: string[];
  max?: number;
  unit?: string;
  period?: string;
  window?: { count: number };
  awaits_settlement?: boolean;
}

export interface Why {
  state?: string;
  times_out_at?: string;
  position?: number;
  gates?: Gate[];
  cause?: { message: string };
}

const HOLDERS_MAX = 3;

export async function readWhy(cluster: Cluster, job: string, signal: Signal): Promise<Why> {
  return bodyOf(await cluster.send({ method: "GET", path: `${jobPath(job)}/why` }, { signal }));
}

export const needsSlot = ({ gates = [] }: Why) =>
  gates.some(({ gate, open }) => gate === "slot" && !open);

export function describe({ gates = [], position, state }: Why): string {
  if (state !== "queued") return `it is now ${state}`;
  const causes = gates.filter(({ open }) => !open).map(describeGate);
  if (position) causes.push(`jobs ahead of it: ${position}`);
  return causes.join("; ") || "other jobs go first";
}

function describeGate(gate: Gate): string {
  const tenant = gate.tenant ? ` for tenant "${gate.tenant}"` : "";
  if (gate.gate === "slot") {
    const holders = gate.holders?.slice(0, HOLDERS_MAX).join(", ");
    const usage = `${gate.running} of ${gate.amount} in use`;
    const cause = gate.name ? `no ${gate.name} is free` : `no slot is free${tenant}`;
    return `${cause} (${usage}${holders ? `, held by ${holders}` : ""})`;
  }
  if (gate.backoff_until) return `the quota backs off${tenant} until ${gate.backoff_until}`;
  const until = gate.opens_at ? ` until ${gate.opens_at}` : "";
  return `${rateName(gate)} (${formatAmount(gate.max ?? 0, gate.unit)}) has no room${until}`;
}
