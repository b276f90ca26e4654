//! In-process cluster tests: replication, leadership and membership.

mod addresses;
mod backups;
mod clocks;
mod divergence;
mod failover;
mod formation;
mod forwarding;
mod harness;
mod health;
mod leases;
mod lost_writes;
mod membership;
mod peer_status;
mod periods;
mod proposals;
mod slow_network;
mod snapshot_resume;
mod snapshots;
mod spans;
mod upgrades;
mod wire;
