//! What an operator defines before jobs run: events and categories with their limits, and the
//! cluster-wide settings, including the memory budget and the retention of failed jobs.

pub(crate) mod categories;
pub(crate) mod events;
pub(crate) mod memory;
pub(crate) mod retention;
pub(crate) mod settings;
pub(crate) mod tasks;
