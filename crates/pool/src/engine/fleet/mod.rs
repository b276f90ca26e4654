//! Commands about servers.

mod dedicated_events;
mod lifecycle;
mod ownership;
