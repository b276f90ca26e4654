//! The stored rows of this part. Everything else in it is derived from them.

use crate::collections::table::{PagedTable, Table};
use crate::model::access::JobOrigin;
use crate::model::attribute::Attribute;
use crate::model::job::{Job, JobNumber, Params, PastAttempts, SpecNumber};
use crate::model::job_spec::JobSpec;
use crate::model::quota::LaunchOptions;
use crate::parts::jobs::Jobs;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::sync::Arc;

tables! {
    struct JobsTables of Jobs {}

    /// An interned job spec.
    specs: Table<SpecNumber, Arc<JobSpec>> as Terms(number, spec),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Arc::new(spec.into_owned()));

    /// A job.
    jobs: PagedTable<JobNumber, Job> as Job(number, job),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, job.into_owned());

    /// The parameters of a job.
    params: PagedTable<JobNumber, Params> as Params(job, params),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, params.into_owned());

    /// Inherited parameters, keyed by their hash (S56).
    shared_params: Table<u64, Params> as SharedParams(key, params),
        write |key, row| (*key, Cow::Borrowed(row)),
        read (key, params.into_owned());

    /// The key of the parameters that a job inherited. Such a job has no `Row::Params`.
    params_keys: PagedTable<JobNumber, u64> as ParamsKey(job, key),
        write |job, key| (*job, *key),
        read (job, key);

    /// The memory budget in bytes. Without this row, the default applies (S57).
    memory_budget: Table<(), u64> as MemoryBudget(bytes),
        write |(), bytes| (*bytes),
        read ((), bytes);

    /// The owner of a job, and its trace context if it was launched on format 2.
    job_origins: PagedTable<JobNumber, JobOrigin> as JobOrigin(job, origin),
        write |job, origin| (*job, origin.clone()),
        read (job, origin);

    /// The costs and tenant of a job.
    job_options: PagedTable<JobNumber, Arc<LaunchOptions>> as JobOptions(job, options),
        write |job, options| (*job, Arc::clone(options)),
        read (job, options);

    /// How often a job was requeued because the vendor refused it (S67).
    throttles: PagedTable<JobNumber, u32> as Throttles(job, count),
        write |job, count| (*job, *count),
        read (job, count);

    /// The attributes of a job (S74).
    job_attributes: PagedTable<JobNumber, Arc<[Attribute]>> as JobAttributes(job, list),
        write |job, list| (*job, Arc::clone(list)),
        read (job, list);

    /// The earlier attempts of an unfinished job (S75, S76).
    past_attempts: PagedTable<JobNumber, PastAttempts> as PastAttempts(job, past),
        write |job, row| (*job, Cow::Borrowed(row)),
        read (job, past.into_owned());

    /// How long failed jobs are kept, in seconds. Without this row, the default applies (S98).
    failed_retention: Table<(), u64> as FailedRetention(seconds),
        write |(), seconds| (*seconds),
        read ((), seconds);
}
