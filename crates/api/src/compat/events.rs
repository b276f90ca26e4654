//! The released forms of an event and of a workflow node.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::list;
use crate::bounds::{self, LIMITS_MAX, NODES_MAX, TARGETS_MAX};
use crate::events::{
    Algorithm, EventDefinition, EventType, NodeDefinition, ResolveLimits, StartAction,
};
use crate::jobs::Priority;
use crate::limits::Limit;
use crate::params::Params;

/// A named job definition. A `PUT` replaces all of it; absent fields take their defaults.
///
/// Superseded by [`EventDefinition`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an event: an object")]
pub struct Event {
    /// The id. Optional in a `PUT`, where it must match the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// An event or a workflow.
    #[serde(default)]
    pub r#type: EventType,
    /// Whether it may be launched (S10).
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// The category that supplies the limit types that the event does not set (S7).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Its limits, at most [`LIMITS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
    /// Servers and groups that may run its jobs, at most [`TARGETS_MAX`]. Empty means any (S18).
    #[serde(default, deserialize_with = "bounds::list::<_, _, TARGETS_MAX>")]
    pub targets: Vec<String>,
    /// How a server is picked among the eligible ones (S18).
    #[serde(default)]
    pub algo: Algorithm,
    /// The default priority of its jobs (S19).
    #[serde(default)]
    pub priority: Priority,
    /// The default parameters of its jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// The nodes of a workflow, at most [`NODES_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, NODES_MAX>"
    )]
    pub nodes: Vec<Node>,
    /// When a job's limits are resolved (S8).
    #[serde(default)]
    pub resolve_limits: ResolveLimits,
    /// An HTTP request that the leader sends before a started job is offered to its executor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_start: Option<StartAction>,
    /// The current revision. In a `PUT`, the expected revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// A node of a workflow: jobs launched from it share a pool within one execution (S9).
///
/// Superseded by [`NodeDefinition`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a node: an object")]
pub struct Node {
    /// The id, unique within the workflow.
    pub id: String,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The default event for jobs launched from this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Its limits (S7), at most [`LIMITS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
}

fn enabled() -> bool {
    true
}

convert!(Event <=> EventDefinition {
    id, title, r#type, enabled, category, limits, targets, algo, priority, params,
    nodes: list, resolve_limits, on_start, revision,
});
convert!(Node <=> NodeDefinition { id, title, event, limits });
