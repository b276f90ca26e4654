//! The clusters and clients that are shared with `bench_failover`.

#[path = "../bench_failover/contender.rs"]
pub(crate) mod contender;
#[path = "../bench_failover/etcd.rs"]
pub(crate) mod etcd;
#[path = "../bench_failover/fermata.rs"]
pub(crate) mod fermata;
#[path = "../bench_failover/load.rs"]
pub(crate) mod load;
#[path = "../bench_failover/switching.rs"]
pub(crate) mod switching;
