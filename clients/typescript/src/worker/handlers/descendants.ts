// Ends the processes that handlers have started, so that no command runs on beside its job's retry.
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { now } from "../../base/time";

/** A handler may go on starting processes. */
const SEARCHES_MAX = 10;

/** Each process with its parent. */
export type Parents = Map<number, number>;

/** Stops them first, so that none starts another or loses its parent during the search. */
export function endProcesses(find: () => Iterable<number>, spared?: number): void {
  const stopped = new Set([spared]);
  for (let search = 0; search < SEARCHES_MAX && process.platform !== "win32"; search++) {
    const found = [...find()].filter((pid) => !stopped.has(pid));
    if (found.length === 0) break;
    for (const pid of found) ignoringErrors(() => stopped.add(pid) && process.kill(pid, "SIGSTOP"));
  }
  stopped.delete(spared);
  for (const pid of stopped) ignoringErrors(() => process.kill(pid!, "SIGKILL"));
}

/**
 * Includes the processes that have the mark, whose parent may have ended. A search takes longer on
 * a machine with many processes, so at `deadline` it returns those that it has found.
 */
export function descendants(mark: string, deadline = Infinity): Parents {
  const parents: Parents = new Map();
  const marked: number[] = [];
  if (now() >= deadline) return parents;
  const isLinux = process.platform === "linux";
  for (const [pid, parent] of isLinux ? parentsInProc() : parentsOfPs(deadline)) {
    parents.set(pid, parent);
    if (!isLinux) continue;
    if (read(`/proc/${pid}/environ`).includes(`${mark}\0`)) marked.push(pid);
    if (now() >= deadline) break;
  }
  const found = withDescendants([process.pid, ...marked], parents);
  found.delete(process.pid);
  return new Map(found.values().map((pid) => [pid, parents.get(pid)!]));
}

export function withDescendants(roots: Iterable<number>, parents: Parents): Set<number> {
  const found = new Set(roots);
  // The iteration also visits what it adds.
  for (const ancestor of found) {
    for (const [pid, parent] of parents) if (parent === ancestor) found.add(pid);
  }
  return found;
}

const read = (path: string) => ignoringErrors(() => readFileSync(path, "latin1")) ?? "";

/** Begins with the processes that are likely to be younger than this one. */
function parentsInProc(): Iterable<[number, number]> {
  const pids = (ignoringErrors(() => readdirSync("/proc")) ?? []).map(Number).filter(Boolean);
  // The fields follow the command's name, which may contain anything.
  const parentOf = (pid: number) => read(`/proc/${pid}/stat`).split(")").pop()!.split(" ")[2];
  pids.sort((a, b) => Number(a < process.pid) - Number(b < process.pid));
  return pids.values().map((pid) => [pid, Number(parentOf(pid))]);
}

function parentsOfPs(deadline: number): [number, number][] {
  const timeout = deadline < Infinity ? Math.max(1, Math.floor(deadline - now())) : undefined;
  const ps = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid="], { encoding: "utf8", timeout });
  const rows = (ps.error ? "" : ps.stdout).split("\n").map((line) => line.trim().split(/\s+/));
  return rows.flatMap(([pid, parent]) =>
    Number(pid) === ps.pid ? [] : [[Number(pid), Number(parent)]],
  );
}

/** A process may have ended, or belong to another user. */
function ignoringErrors<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}
