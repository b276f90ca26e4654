//! Indexes derived from the jobs' rows. Snapshots omit them.

pub(super) mod children;
pub(super) mod finished;
pub(super) mod interner;
pub(super) mod listing;
pub(super) mod members;
pub(super) mod postings;
pub(super) mod sizes;
pub(super) mod sources;
pub(super) mod states;
