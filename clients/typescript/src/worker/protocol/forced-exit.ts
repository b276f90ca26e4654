// Ends a process whose event loop is blocked, which only SIGKILL can do.
//
// A job's slot must stay taken until its handler is gone, so another process reports the jobs
// afterwards. Otherwise they would hold their slots until the lease ends.
import { spawn } from "node:child_process";
import { basename } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProcessSettings } from "../../base/handler-messages";
import type { ApiRequest, Connection } from "../../base/thread-messages";
import { now } from "../../base/time";
import { descendants, endProcesses } from "../handlers/descendants";

const HANDOVER_MS = 5000;
/** How long the other process tries to report. */
const REPORT_MS = 30_000;
/** A process that was suspended past its deadline must still end its commands. */
const SEARCH_MS_MIN = 100;

/** Its input ends when this process has. It then sends each request through a worker thread of its own. */
const REPORTER = `
require("node:stream/consumers").json(process.stdin).then(({ source, connection, requests }) => {
  const thread = new (require("node:worker_threads").Worker)(source, { eval: true, workerData: 0 });
  const next = () =>
    requests.length ? thread.postMessage([["persist", 2, 1, requests.shift()]]) : process.exit();
  thread.on("message", (replies) => replies.some(([it]) => /^(result|error)$/.test(it)) && next());
  thread.postMessage([["connect", 1, connection]]);
  setTimeout(process.exit, ${REPORT_MS});
  next();
});`;

/** A container's first process ignores its own SIGKILL. The inspector interrupts even a blocked thread. */
function exitFromMainThread(): void {
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  session.connectToMainThread();
  session.post("Runtime.evaluate", { expression: "process.reallyExit(1)" });
}

export class ForcedExit {
  constructor(
    readonly settings: ProcessSettings,
    private readonly connection: Connection,
  ) {}

  /** In a packaged program, the executable is not an interpreter. A container ends with its first process. */
  get canReportAfterwards(): boolean {
    return process.pid !== 1 && basename(process.execPath).startsWith("node");
  }

  /** The search ends at `deadline`, because this process's handlers run on during it. */
  endDescendants(deadline: number, spared?: number): void {
    const endsAt = Math.max(deadline, now() + SEARCH_MS_MIN);
    endProcesses(() => descendants(this.settings.ancestorMark, endsAt).keys(), spared);
  }

  kill(deadline: number, spared?: number): void {
    this.endDescendants(deadline, spared);
    if (process.pid === 1) exitFromMainThread();
    else process.kill(process.pid, "SIGKILL");
  }

  async killAndReport(requests: ApiRequest[], deadline: number): Promise<void> {
    let reporter: number | undefined;
    try {
      const child = spawn(process.execPath, ["-e", REPORTER], {
        detached: true,
        stdio: ["pipe", "ignore", "ignore"],
      });
      reporter = child.pid;
      const input = { source: this.settings.workerSource, connection: this.connection, requests };
      const handedOver = new Promise((resolve) => {
        child.on("error", resolve).stdin.on("error", resolve).write(JSON.stringify(input), resolve);
      });
      await Promise.race([handedOver, sleep(HANDOVER_MS)]);
    } finally {
      this.kill(deadline, reporter);
    }
  }
}
