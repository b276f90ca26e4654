//! API keys, the audit log, and the ownership checks that other handlers call.
//!
//! `middleware::auth` has already checked the sender's key and role. Bindings and ownership depend
//! on the body and the state, so they are checked in `ownership` and, for submissions, in
//! `jobs::launch::authorize`.

pub(crate) mod audit;
pub(crate) mod keys;
pub(super) mod ownership;
