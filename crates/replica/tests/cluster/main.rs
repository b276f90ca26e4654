//! In-process cluster tests: replication, leadership and membership.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod addresses;
mod backups;
mod clocks;
mod divergence;
mod failover;
mod formation;
mod forwarding;
mod harness;
mod leases;
mod members;
mod peer_status;
mod proposals;
mod resuming;
mod slow_network;
mod snapshots;
mod spans;
mod upgrades;
mod wire;
