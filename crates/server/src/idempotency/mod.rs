//! Makes submissions safe to retry (S40): a retry gets the same job id and the same fingerprint.

mod canonical_json;
pub(crate) mod fingerprint;
pub(crate) mod job_id;
pub(crate) mod joins;
