//! Commands about servers.

mod lifecycle;
mod ownership;
