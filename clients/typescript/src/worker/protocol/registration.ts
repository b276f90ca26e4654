// Registers a worker.
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import type { WorkerSettings } from "../../base/handler-messages";
import { pick } from "../../base/json";
import type { ApiRequest } from "../../base/thread-messages";
import { Unavailable } from "../../errors";
import { type ApiResponse, bodyOf } from "../../http/api-response";

/** Leaves room for the suffix within an ID's 64 bytes. */
const HOST_LENGTH_MAX = 40;

interface StoredWorker {
  enabled: boolean;
  revision: number;
  events?: string[];
  groups?: string[];
}

type Send = (request: ApiRequest) => Promise<ApiResponse>;
export type Warn = (message: string) => void;

export const workerPath = (workerId: string) => `/v1/servers/${encodeURIComponent(workerId)}`;

/** Returns the worker's ID. It keeps trying while the cluster is unreachable. */
export async function register(send: Send, settings: WorkerSettings, warn: Warn): Promise<string> {
  for (let { workerId } = settings; ;) {
    try {
      workerId ??= await defaultId(send);
      if (await define(send, settings, workerId, warn)) return workerId;
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      warn(`the worker is not registered yet: ${error.message}`);
    }
  }
}

async function defaultId(send: Send): Promise<string> {
  const bound = pick((await send({ method: "GET", path: "/v1/session" })).body, "server");
  const host =
    hostname()
      .split(/[^\w-]/)[0]!
      .slice(0, HOST_LENGTH_MAX) || "worker";
  // Containers can share both a host name and a process ID.
  return typeof bound === "string" ? bound : `${host}-${randomBytes(4).toString("hex")}`;
}

/** Returns false after a concurrent edit, which may have disabled the worker. */
async function define(send: Send, settings: WorkerSettings, workerId: string, warn: Warn) {
  const { events, groups, maxJobs, taskVersions } = settings;
  const path = workerPath(workerId);
  const read = await send({ method: "GET", path });
  const isNew = pick(read.body, "code") === "unknown_server";
  const { enabled, revision } = isNew ? { enabled: true, revision: 0 } : bodyOf<StoredWorker>(read);
  const own = { events, groups, max_jobs: maxJobs, task_versions: taskVersions };
  const body = JSON.stringify({ ...own, enabled, revision });
  const written = await send({ method: "PUT", path, body, prefer: "ephemeral" });
  if (pick(written.body, "code") === "revision_conflict") return false;
  const stored = bodyOf<StoredWorker>(written);
  if (!stored.enabled) {
    warn(`worker ${workerId} is disabled and gets no jobs until \`fermata workers enable\``);
  }
  const listed = (names: string[] = []) => [...new Set(names)].sort().join(", ");
  for (const field of ["events", "groups"] as const) {
    if (listed(stored[field]) === listed(settings[field])) continue;
    warn(`an admin has set the ${field} of worker ${workerId}; it has [${listed(stored[field])}]`);
  }
  for (const event of settings.hasTasks ? [] : events) {
    const found = await send({ method: "GET", path: `/v1/events/${encodeURIComponent(event)}` });
    if (found.status === 404) warn(`event "${event}" does not exist yet; check its spelling`);
  }
  return true;
}
