//! Tests of the simulator binary.

#![expect(clippy::expect_used, reason = "a test fails by panicking")]

mod scenarios;
