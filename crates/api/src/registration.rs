//! `POST /v1/servers/{id}/register`: a worker announces itself at its start.
//!
//! It is safe to repeat, and undoes nothing that an admin has set.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, GROUPS_MAX, SERVER_EVENTS_MAX};
use crate::integer;
use crate::servers::{Server, ServerDefinition};

/// What a worker says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a registration: an object")]
#[non_exhaustive]
pub struct Registration {
    /// The groups that targets can refer to, at most [`GROUPS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, GROUPS_MAX>")]
    pub groups: Vec<String>,
    /// The capacity in weight units, 1 to 100,000; absent if unlimited.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::WEIGHT_MAX }>"
    )]
    pub max_jobs: Option<u64>,
    /// Whether a new worker takes jobs; true by default. A known worker keeps its setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// It gets only the jobs of these events, at most 1,024, or all jobs if there are none (S184).
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, SERVER_EVENTS_MAX>"
    )]
    pub events: Vec<String>,
    /// The field of this name from the worker's declaration of its tasks (S251).
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, SERVER_EVENTS_MAX>"
    )]
    pub task_versions: Vec<String>,
    /// Whether the client made up the ID in the path. A key that is bound to a server then registers that one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub generated_id: bool,
}

impl From<ServerDefinition> for Registration {
    fn from(definition: ServerDefinition) -> Self {
        Self {
            groups: definition.groups,
            max_jobs: definition.max_jobs,
            enabled: Some(definition.enabled),
            events: definition.events.unwrap_or_default(),
            task_versions: definition.task_versions,
            generated_id: false,
        }
    }
}

/// The response to a registration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Registered {
    /// The worker as it is stored. Its polls use this ID.
    pub server: Server,
    /// Why the worker may get other jobs than it expects, for its log.
    pub warnings: Vec<String>,
}
