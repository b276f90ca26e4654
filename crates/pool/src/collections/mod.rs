//! Containers and hashing that know nothing about jobs.

pub(crate) mod digest;
pub(crate) mod ranked;
pub(crate) mod sorted;
pub mod steps;
pub(crate) mod table;
