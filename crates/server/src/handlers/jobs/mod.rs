//! Jobs, from submission to rerun.
//!
//! `submit` creates jobs, and `attempts` confirms, renews, completes and cancels one. `spawn` adds children to
//! an attempt. `read`, `children`, `why` and `watch` report on jobs. `bulk_cancel`, `rerun` and `failures` act on many, in the bounded
//! steps of `bulk`.

pub(crate) mod attempts;
pub(super) mod bulk;
pub(crate) mod bulk_cancel;
mod cancel_search;
pub(crate) mod children;
pub(crate) mod completion;
pub(crate) mod failures;
pub(crate) mod output;
mod params;
pub(crate) mod promote;
pub(crate) mod read;
pub(crate) mod rerun;
pub(crate) mod spawn;
pub(crate) mod submit;
pub(crate) mod watch;
pub(crate) mod why;
pub(crate) mod withdraw;
