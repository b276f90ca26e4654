//! Commands that change windows, and tell the scheduler and the usage history.

mod backoffs;
mod charges;
mod overrides;
mod rate_checks;
mod takes;
