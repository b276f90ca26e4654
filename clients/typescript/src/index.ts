/// <reference lib="esnext.disposable" preserve="true" />
export type { AssignOptions, CreditOptions, UsageOptions } from "./quotas/budgets";
export { Fermata } from "./client";
export type { FermataOptions } from "./config";
export { NO_TENANT } from "./context/defaults";
export type { Context, Tenant } from "./context/defaults";
export type { QuotaDefinition, QuotaLimits, QuotaPlan } from "./base/quota-definition";
export {
  ApiError,
  FermataError,
  JobStopped,
  LeaseLost,
  QueueFull,
  QuotaTimeout,
  Unavailable,
} from "./errors";
export type { FetchOptions } from "./vendors/fetch";
export type { Reported } from "./base/handler-messages";
export type { Handler, WorkerOptions } from "./worker/options";
export { RunningJob } from "./jobs/running-job";
export type { JobReport, RunningJobFields } from "./jobs/running-job";
export type { SpawnedChild, SpawnOptions } from "./jobs/spawned";
export type { Step, StepResult } from "./jobs/steps";
export type { Worker } from "./worker/worker";
export type {
  InlineLimit,
  JobLimit,
  QueueLimit,
  RateLimit,
  RetryLimit,
  TimeLimit,
} from "./jobs/inline-limits";
export type { Job, JobSubmission, SubmitOptions, WorkflowStep } from "./jobs/job";
export type { QuotaChoice } from "./vendors/limiter";
export type { Refusal, VendorRequest, VendorResponse } from "./vendors/messages";
export type { Permit } from "./quotas/permit";
export { presets } from "./presets";
export type { Preset, PresetChoice, PresetName } from "./vendors/presets";
export type { Price, PriceFunction, Prices } from "./vendors/prices";
export type {
  ChildCounts,
  Cost,
  FencingToken,
  JobProgress,
  JobResult,
  JobState,
} from "./base/thread-messages";
export { SubmitManyError } from "./jobs/submit-many-error";
export type { ModelUsage } from "./vendors/tally";
export type { TaskChanges, TaskResult } from "./tasks/changes";
export type { AnyTask } from "./tasks/declaration";
export type { TaskOptions } from "./tasks/options";
export type {
  Task,
  TaskHandler,
  TaskSpawnOptions,
  TaskSubmitOptions,
  TaskSubmitter,
} from "./tasks/task";
export type { Limit, QuotaCounts, Reason, Spending, TenantStatus } from "./quotas/tenants";
export type {
  Assignment,
  Credits,
  LimitOverride,
  RateUsage,
  TenantCounts,
  UsageCounts,
  UsageReport,
  Warning,
} from "./quotas/views";
export type { ChargeOptions, PermitOptions, Quota, TakeOptions, TakeResult } from "./quota";
