//! Turns what commands do into facts for the usage history.

mod activity;
mod last_denials;
mod levels;
