//! End-to-end tests: clusters of real processes under kills, partitions and disk faults.

#![expect(clippy::expect_used, reason = "tests fail by panicking")]

mod attempts;
mod chaos;
mod clocks;
mod crashes;
mod damage;
mod demo;
mod disk_space;
mod exec;
mod incidents;
mod inspect;
mod invalid_input;
mod logs;
mod membership;
mod named_quotas;
mod nfs;
mod paused_nodes;
mod peer_partitions;
mod quotas;
mod recorded_clusters;
mod secrets;
mod secure_clients;
mod secure_start_actions;
mod security_rollout;
mod snapshots;
mod soak;
mod startup;
mod store;
mod submissions;
mod worker_partition;
