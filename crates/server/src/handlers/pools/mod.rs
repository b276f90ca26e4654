//! Pools and rate buckets, where the limits on events and jobs take effect.
//!
//! `read`, `list`, `tenants` and `stats` report their state. `windows`, `overrides` and `backoffs`
//! also change it, and `impact` shows what such a change would affect.

pub(crate) mod backoffs;
pub(crate) mod impact;
pub(crate) mod list;
pub(crate) mod overrides;
pub(crate) mod read;
pub(crate) mod stats;
pub(crate) mod tenants;
pub(crate) mod windows;
