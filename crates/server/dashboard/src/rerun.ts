import type { Job } from "./api/types";

export const canRerun = ({ result, executor, retried_as, rerun_error }: Job) =>
  Boolean(result) && result !== "succeeded" && executor !== "caller" && !retried_as && !rerun_error;
