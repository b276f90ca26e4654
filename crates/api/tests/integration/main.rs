//! Tests of the JSON form of the API types.

#![expect(clippy::expect_used, reason = "a failed expectation fails the test")]

mod requests;
mod responses;
