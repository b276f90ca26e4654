// Interprets the response to a request, or to one item of a batch.
import { pick } from "../base/json";
import {
  decodeError,
  type ErrorData,
  type JobState,
  type JobView,
  type Outcomes,
  type RateLeft,
  type TightestRate,
} from "../base/thread-messages";

/** Server errors that are the leader's decision. All others may pass. */
const FINAL_CODES: unknown[] = ["no_server", "cluster_full"];
/** The cluster's own reasons for a 429. */
const LIMIT_CODES: unknown[] = ["rate_limited", "concurrency_limited", "queue_full"];

export interface ApiResponse {
  status: number;
  /** Undefined unless it is JSON. */
  body: unknown;
  /** The start of the attempt that got it. */
  sentAt: number;
  /** Only a take in a batch has it. */
  rate?: TightestRate;
}

/** Whether a retry cannot help. */
export const isFinal = (status: number, body: unknown) =>
  status < 500 ? status !== 421 : FINAL_CODES.includes(pick(body, "code"));

export const isProxyRefusal = ({ status, body }: ApiResponse) =>
  status === 429 && !LIMIT_CODES.includes(pick(body, "code"));

export const isSuccess = ({ status, body }: ApiResponse) =>
  status < 300 && typeof body === "object" && body !== null;

/** Returns the body of a success, and throws anything else. */
export function bodyOf<T>(response: ApiResponse): T {
  if (isSuccess(response)) return response.body as T;
  throw decodeError(rejection(response.status, response.body));
}

export function rejection(status: number, body: unknown): ErrorData {
  const problem = (body ?? {}) as Record<string, unknown>;
  const text = (value: unknown) => (typeof value === "string" ? value : undefined);
  // A rejected key has the code `invalid_request`, and a `reason` that says more.
  const reason = status === 401 || status === 403 ? text(problem.reason) : undefined;
  const code = reason ?? text(problem.code) ?? "unexpected_response";
  const message = text(problem.detail) ?? `unexpected response with status ${status}`;
  if (status !== 429) {
    return { name: "ApiError", message, status, code, detail: message, field: text(problem.field) };
  }
  // Not a timeout, which callers would retry while they hold the slots that caused it.
  if (pick(problem.job, "deadlock")) {
    return { name: "ApiError", message, status: 409, code: "deadlock", detail: message };
  }
  // A delay of 0 says nothing.
  const retryAfterMs = Number(problem.retry_after_ms) || undefined;
  if (code !== "queue_full") return { name: "QuotaTimeout", message, retryAfterMs };
  return { name: "QueueFull", message, retryAfterMs, isTenantLimit: problem.field === "tenant" };
}

export function rateOf({ rate }: ApiResponse): RateLeft | undefined {
  return rate && [rate.unit, rate.limit, rate.remaining, rate.resets_in_ms];
}

/** The fields of a job whose outcome is text. */
export function briefJob(id: string, outcome: string): Omit<JobView, "attempt"> {
  const space = outcome.indexOf(" ");
  if (space < 0) return { id, state: outcome as JobState };
  return { id, state: outcome.slice(0, space) as JobState, tenant: outcome.slice(space + 1) };
}

/** A new job's state is much cheaper to pass on than the job. */
export function submitOutcome(response: ApiResponse): Outcomes["submit"] {
  if (!isSuccess(response)) return { error: rejection(response.status, response.body) };
  const job = response.body as JobView;
  const hasHistory = job.ended_at ?? job.retry_of ?? job.replaced_by ?? job.description ?? job.code;
  const hasDetails =
    job.deduplicated ||
    job.repeated ||
    job.warnings ||
    job.child_counts ||
    hasHistory !== undefined;
  if (hasDetails || !job.state) return job;
  return job.tenant ? `${job.state} ${job.tenant}` : job.state;
}

/** The outcome of a single take that does not wait. */
export function takeOutcome(response: ApiResponse): Outcomes["tryTake"] {
  return [
    isSuccess(response) ? undefined : rejection(response.status, response.body),
    rateOf(response),
  ];
}
