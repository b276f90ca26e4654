// Registers a worker.
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import type { WorkerSettings } from "../../base/handler-messages";
import type { Signal } from "../../base/signal";
import { Unavailable } from "../../errors";
import { bodyOf } from "../../http/api-response";
import type { Sender } from "../../http/sender";

/** Leaves room for the suffix within an ID's 64 bytes. */
const HOST_LENGTH_MAX = 40;

export type Warn = (message: string) => void;

export const workerPath = (workerId: string) => `/v1/servers/${encodeURIComponent(workerId)}`;

/** Returns the worker's ID. It keeps trying while the cluster is unreachable. */
export async function register(
  sender: Sender,
  { workerId, events, groups, maxJobs, taskVersions }: WorkerSettings,
  signal: Signal,
  warn: Warn,
): Promise<string> {
  const path = `${workerPath(workerId ?? generatedId())}/register`;
  const own = { events, groups, max_jobs: maxJobs, task_versions: taskVersions };
  const body = JSON.stringify({ ...own, generated_id: workerId === undefined });
  for (;;) {
    try {
      const response = await sender.insist({ method: "POST", path, body }, { signal });
      const { server, warnings } = bodyOf<{ server: { id: string }; warnings?: string[] }>(
        response,
      );
      warnings?.forEach((warning) => warn(warning));
      return server.id;
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      warn(`the worker is not registered yet: ${error.message}`);
    }
  }
}

function generatedId(): string {
  const [host = ""] = hostname().split(/[^\w-]/);
  // Containers can share both a host name and a process ID.
  return `${host.slice(0, HOST_LENGTH_MAX) || "worker"}-${randomBytes(4).toString("hex")}`;
}
