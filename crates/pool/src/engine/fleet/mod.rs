//! Commands about servers.

mod lifecycle;
