//! The types with which release 0.2 added fields to those of 0.1.
//!
//! They gain no more fields. New code should use the current types, such as [`crate::jobs::Launch`]
//! and [`crate::jobs::Job`], which convert to and from these with `From`.
//!
//! Each type here holds a struct of 0.1 as `base` and dereferences to it. Create it with `From`,
//! then set the added fields:
//!
//! ```
//! use fermata_api::extended::ExtendedLaunch;
//! use fermata_api::jobs::LaunchRequest;
//!
//! let mut launch = ExtendedLaunch::from(LaunchRequest::default());
//! launch.event = Some("summarize".into());
//! launch.cost.insert("rate:llm-tokens".into(), 1200);
//! ```
//!
//! Unused fields are omitted from JSON, so older servers and clients accept the result.

pub use crate::compat::extended::*;
