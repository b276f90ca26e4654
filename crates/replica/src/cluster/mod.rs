//! Cluster management: membership, failover, peer status, divergence detection and format upgrades.

pub(crate) mod announce;
pub(crate) mod catch_up;
pub(crate) mod divergence;
pub(crate) mod failover;
pub(crate) mod formation;
pub(crate) mod hazards;
pub(crate) mod health;
pub(crate) mod join;
pub(crate) mod membership;
pub(crate) mod optional_auth;
pub(crate) mod peer_status;
pub(crate) mod probe;
pub(crate) mod problems;
pub(crate) mod progress;
mod replacement;
pub(crate) mod restored;
pub(crate) mod upgrade;
pub(crate) mod vitals;
pub(crate) mod warnings;
