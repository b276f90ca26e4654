/// <reference lib="esnext.disposable" preserve="true" />
export { Fermata } from "./client";
export type { FermataOptions } from "./config";
export type { QuotaDefinition, QuotaLimits } from "./definition";
export { ApiError, FermataError, LeaseLost, QueueFull, QuotaTimeout, Unavailable } from "./errors";
export type { FetchOptions } from "./fetch";
export type { Job, SubmitOptions } from "./job";
export type { Permit } from "./permit";
export { presets } from "./presets";
export type { Preset, PresetName, Refusal, VendorRequest, VendorResponse } from "./presets";
export type { Cost, FencingToken, JobResult, JobState } from "./protocol";
export type { ChargeOptions, PermitOptions, Quota, TakeOptions, TakeResult } from "./quota";
