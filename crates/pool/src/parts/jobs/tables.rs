//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use crate::collections::table::{PagedTable, Table};
use crate::model::access::JobOrigin;
use crate::model::attribute::Attribute;
use crate::model::children::{Child, ChildId, FanOut, FanOutId};
use crate::model::job::{Job, JobNumber, Params, PastAttempts, ResultJobs, SpecNumber, Suspect};
use crate::model::job_spec::JobSpec;
use crate::model::nesting::Nesting;
use crate::model::queue::LaneMigration;
use crate::model::queue_order::Promotion;
use crate::model::quota::JobOptions;
use crate::model::rerun::{JobLink, ReplacedKey};
use crate::model::time::Instant;
use crate::model::value::JobValue;
use crate::model::workflow::{Run, StepId, StepOutput};
use crate::parts::jobs::Jobs;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::sync::Arc;

tables! {
    struct JobsTables of Jobs {}

    specs: Table<SpecNumber, Arc<JobSpec>> as Spec(number, spec),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Arc::new(spec.into_owned()));

    jobs: PagedTable<JobNumber, Job> as Job(number, job),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, job.into_owned());

    params: PagedTable<JobNumber, Params> as Params(job, params),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, params.into_owned());

    shared_params: Table<u64, Params> as SharedParams(key, params),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, params.into_owned());

    params_keys: PagedTable<JobNumber, u64> as ParamsKey(job, key),
        write |job, key| (*job, *key),
        read (job, key);

    memory_budget: Table<(), u64> as MemoryBudget(bytes),
        write |(), bytes| (*bytes),
        read ((), bytes);

    job_origins: PagedTable<JobNumber, JobOrigin> as JobOrigin(job, origin),
        write |job, origin| (*job, origin.clone()),
        read (job, origin);

    job_options: PagedTable<JobNumber, Arc<JobOptions>> as JobOptions(job, options),
        write |job, options| (*job, Arc::clone(options)),
        read (job, options);

    throttles: PagedTable<JobNumber, u32> as Throttles(job, count),
        write |job, count| (*job, *count),
        read (job, count);

    job_attributes: PagedTable<JobNumber, Arc<[Attribute]>> as JobAttributes(job, list),
        write |job, list| (*job, Arc::clone(list)),
        read (job, list);

    past_attempts: PagedTable<JobNumber, PastAttempts> as PastAttempts(job, past),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, past.into_owned());

    failed_retention: Table<(), u64> as FailedRetention(seconds),
        write |(), seconds| (*seconds),
        read ((), seconds);

    nestings: Table<JobNumber, Nesting> as Nesting(job, nesting),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, nesting.into_owned());

    lane_migration: Table<(), LaneMigration> as LaneMigration(progress),
        write |(), progress| (progress.clone()),
        read ((), progress);

    promotions: Table<JobNumber, Promotion> as Promotion(job, promotion),
        write |job, promotion| (*job, *promotion),
        read (job, promotion);

    tickets: Table<JobNumber, JobNumber> as Ticket(job, ticket),
        write |job, ticket| (*job, *ticket),
        read (job, ticket);

    worker_waits: Table<JobNumber, Instant> as WorkerWait(job, until),
        write |job, until| (*job, *until),
        read (job, until);

    runs: Table<JobNumber, Run> as WorkflowRun(job, run),
        write |job, run| (*job, Cow::Borrowed(run)),
        read (job, run.into_owned());

    result_jobs: Table<Arc<str>, ResultJobs> as ResultJobs(event, jobs),
        write |event, row| (Arc::clone(event), Cow::Borrowed(row)),
        read (event, jobs.into_owned());

    kept: Table<JobNumber, u32> as KeptJob(job, references),
        write |job, references| (*job, *references),
        read (job, references);

    last_replacements: Table<ReplacedKey, JobLink> as LastReplacement(key, job),
        write |key, job| (key.clone(), job.clone()),
        read (key, job);

    suspects: Table<JobNumber, Suspect> as Suspect(job, suspect),
        write |job, suspect| (*job, *suspect),
        read (job, suspect);

    values: PagedTable<JobNumber, JobValue> as Value(job, value),
        write |job, value| (*job, value.clone()),
        read (job, value);

    fan_outs: Table<FanOutId, FanOut> as FanOut(id, fan_out),
        write |id, row| (*id, Cow::Borrowed(row)),
        read (id, fan_out.into_owned());

    children: Table<ChildId, Child> as Child(id, child),
        write |id, row| (*id, Cow::Borrowed(row)),
        read (id, child.into_owned());

    step_outputs: Table<StepId, StepOutput> as StepOutput(id, output),
        write |id, output| (*id, output.clone()),
        read (id, output);
}
