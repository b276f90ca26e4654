//! The commands that use rates without running a job: *takes*, and *charges* for past usage.

mod batches;
mod buckets;
mod denials;
mod quotas;
mod receipts;
mod usage_ids;
