/// <reference lib="esnext.disposable" preserve="true" />
export type { AssignOptions, CreditOptions, UsageOptions } from "./budgets";
export { Fermata } from "./client";
export type { FermataOptions } from "./config";
export { NO_TENANT } from "./context";
export type { Context, Tenant } from "./context";
export type { QuotaDefinition, QuotaLimits, QuotaPlan } from "./definition";
export {
  ApiError,
  FermataError,
  JobStopped,
  LeaseLost,
  QueueFull,
  QuotaTimeout,
  Unavailable,
} from "./errors";
export type { FetchOptions } from "./fetch";
export type { Reported } from "./handlers/messages";
export type { Handler, WorkerOptions } from "./handlers/options";
export { RunningJob } from "./handlers/running-job";
export type { JobReport, RunningJobFields } from "./handlers/running-job";
export type { SpawnedChild, SpawnOptions } from "./handlers/spawn";
export type { Step, StepResult } from "./handlers/steps";
export type { Worker } from "./handlers/worker";
export type {
  InlineLimit,
  JobLimit,
  QueueLimit,
  RateLimit,
  RetryLimit,
  TimeLimit,
} from "./inline-limits";
export type { Job, JobSubmission, SubmitOptions, WorkflowStep } from "./job";
export type { QuotaChoice } from "./limiter";
export type { Refusal, VendorRequest, VendorResponse } from "./messages";
export type { Permit } from "./permit";
export { presets } from "./presets";
export type { Preset, PresetChoice, PresetName } from "./presets";
export type { Price, PriceFunction, Prices } from "./prices";
export type { ChildCounts, Cost, FencingToken, JobProgress, JobResult, JobState } from "./protocol";
export { SubmitManyError } from "./submit-many-error";
export type { ModelUsage } from "./tally";
export type { TaskChanges, TaskResult } from "./tasks/changes";
export type { AnyTask } from "./tasks/definition";
export type { TaskOptions } from "./tasks/options";
export type {
  Task,
  TaskHandler,
  TaskSpawnOptions,
  TaskSubmitOptions,
  TaskSubmitter,
} from "./tasks/task";
export type { Limit, QuotaCounts, Reason, Spending, TenantStatus } from "./tenants";
export type {
  Assignment,
  Credits,
  LimitOverride,
  RateUsage,
  TenantCounts,
  UsageCounts,
  UsageReport,
  Warning,
} from "./views";
export type { ChargeOptions, PermitOptions, Quota, TakeOptions, TakeResult } from "./quota";
