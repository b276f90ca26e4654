//! Tests of the history checker.

#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    reason = "a panic fails the test"
)]

mod histories;
mod quotas;
mod schedules;
