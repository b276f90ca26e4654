// Ends the processes that handlers have started, so that no command runs on beside its job's retry.
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";

/** A handler may go on starting processes. */
const SEARCHES_MAX = 10;

/** Stops them first, so that none starts another or loses its parent during the search. */
export function endDescendants(mark: string, spared?: number): void {
  const stopped = new Set([spared]);
  for (let search = 0; search < SEARCHES_MAX && process.platform !== "win32"; search++) {
    const found = descendants(mark).filter((pid) => !stopped.has(pid));
    if (found.length === 0) break;
    for (const pid of found) ignoringErrors(() => stopped.add(pid) && process.kill(pid, "SIGSTOP"));
  }
  stopped.delete(spared);
  for (const pid of stopped) ignoringErrors(() => process.kill(pid!, "SIGKILL"));
}

function descendants(mark: string): number[] {
  const parents = process.platform === "linux" ? parentsInProc(mark) : parentsOfPs();
  const found = new Set([process.pid]);
  // The iteration also visits what it adds.
  for (const ancestor of found) {
    for (const [pid, parent] of parents) if (parent === ancestor) found.add(pid);
  }
  return [...found].slice(1);
}

/** Each process with its parent, which is this process for one that has the mark. */
function parentsInProc(mark: string): [number, number][] {
  const read = (path: string) => ignoringErrors(() => readFileSync(path, "latin1")) ?? "";
  const pids = (ignoringErrors(() => readdirSync("/proc")) ?? []).map(Number).filter(Boolean);
  return pids.map((pid) => {
    if (read(`/proc/${pid}/environ`).includes(`${mark}\0`)) return [pid, process.pid];
    // The fields follow the command's name, which may contain anything.
    return [pid, Number(read(`/proc/${pid}/stat`).split(")").pop()!.split(" ")[2])];
  });
}

function parentsOfPs(): [number, number][] {
  const ps = spawnSync("ps", ["-A", "-o", "pid=", "-o", "ppid="], { encoding: "utf8" });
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
