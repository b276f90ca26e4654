//! The peers that the benchmarks compare fermata with, and the measurements that they share.
//!
//! The benchmarks are this package's examples, and `scripts/bench` builds and runs them. They are
//! apart from the tests, so that the test build does not compile them or their dependencies.

#![forbid(unsafe_code)]
#![expect(clippy::expect_used, reason = "a benchmark fails by panicking")]

mod etcd;
mod etcd_client;
mod measurements;

pub use etcd::Etcd;
pub use etcd_client::EtcdClient;
pub use measurements::{median, resident_bytes};
