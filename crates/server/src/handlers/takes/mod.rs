//! Takes and charges, which use a rate without running a job.
//!
//! `rate` takes from a bucket whose limit is in the request. `quota` takes from or charges a named
//! quota, `list` does many such takes in one command, and `response` builds their responses. A take
//! that has to wait continues in `middleware::take_wait`.
//!
//! A denial needs no log entry, so clients over their limit cause no writes. The leader denies a
//! take from its own state, and `state::denials` commits the counts for quotas later. A deposed
//! leader may deny wrongly, but only a commit admits.
//!
//! A take with an idempotency key may repeat one that is granted, waiting or still being committed.
//! Before denying it, the leader waits for earlier proposals and a quorum, and uses the log if the
//! key turns out to be a repeat. Concurrent denials share one read index request, so that they take
//! little of the Raft threads' time.

pub(super) mod list;
pub(crate) mod quota;
pub(crate) mod rate;
mod response;
