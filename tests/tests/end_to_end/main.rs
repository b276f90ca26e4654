//! The binary as it is run: clusters of processes, killed, cut off and filled up, and audited.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod attempts;
mod chaos;
mod clocks;
mod crashes;
mod cut_off;
mod demo;
mod exec;
mod input;
mod inspect;
mod launches;
mod logs;
mod members;
mod partition;
mod quotas;
mod secrets;
mod secure_clients;
mod secure_start_actions;
mod security_rollout;
mod snapshots;
mod standstill;
mod startup;
mod store;
mod workers;
