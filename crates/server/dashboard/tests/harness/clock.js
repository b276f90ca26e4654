// A wall clock for nodes that can be set back, so that they have a history. Needs `faketime`.
import { execFileSync } from "node:child_process";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const directory = mkdtempSync(join(tmpdir(), "fermata-clock-"));
const clockFile = join(directory, "offset");
process.on("exit", () => rmSync(directory, { recursive: true }));

export function setClock(secondsAgo) {
  writeFileSync(`${clockFile}.new`, `-${Math.max(0, Math.round(secondsAgo))}`);
  renameSync(`${clockFile}.new`, clockFile);
}

/** The environment of nodes that start in the past. */
export function pastClock(secondsAgo) {
  setClock(secondsAgo);
  return {
    LD_PRELOAD: String(execFileSync("faketime", ["-m", "now", "printenv", "LD_PRELOAD"])).trim(),
    FAKETIME_TIMESTAMP_FILE: clockFile,
    FAKETIME_NO_CACHE: "1",
    FAKETIME_DONT_FAKE_MONOTONIC: "1",
  };
}
