//! Commands about workers.

mod dedicated_events;
mod lifecycle;
mod ownership;
mod task_versions;
