//! Turns what commands do into facts for the usage history.

mod activity;
mod levels;
mod shortfalls;
