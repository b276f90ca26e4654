//! The types of [`crate::extended`].

mod batches;
mod conversions;
mod define;
mod fields;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::batches::{
    ExtendedBatch, ExtendedBatchAnswer, ExtendedBatchItem, ExtendedDryRunAnswer,
    ExtendedDryRunResult, ExtendedLaunchResult, ExtendedLaunches,
};
use self::define::extended;
use crate::bounds::{self, POLL_ENTRIES_MAX};
use crate::costs::costs;
use crate::events::Event;
use crate::jobs::{CompletedRequest, JobView, LaunchRequest};
use crate::object;
use crate::pools::{PoolView, WindowView};
use crate::quotas::Throttled;
use crate::servers::{Completion, Offer, PollAnswer, PollRequest};
use crate::time::Timestamp;
use crate::why::{GateView, WhyView};

extended! {
    /// One job to launch.
    #[derive(Default, Eq)]
    ExtendedLaunch: LaunchRequest {
        /// The units that a start takes from each window, by window id; 1 by default (S62).
        cost: BTreeMap<String, u64> = costs::<_, 1>,
        /// The tenant. Tenants take turns within a priority (S69).
        tenant: Option<String>,
        /// False drops the `rate` limits of the event and all later sources (S73).
        inherit_rates: Option<bool>,
    }
}

extended! {
    /// A job in a response.
    ExtendedJob: JobView {
        /// The costs given at launch, by window id (S62).
        cost: BTreeMap<String, u64>,
        /// The tenant (S69).
        tenant: Option<String>,
        /// False if the launch dropped inherited `rate` limits; otherwise absent (S73).
        inherit_rates: Option<bool>,
        /// How often the job was requeued because it was throttled; absent if never (S67).
        throttles: u32,
    }
}

extended! {
    /// The body of `POST /v1/jobs/{id}/completed`.
    #[derive(Eq)]
    ExtendedCompletedRequest: CompletedRequest {
        /// The actual cost of the attempt, by window id (S65).
        cost: BTreeMap<String, u64> = costs::<_, 0>,
        /// Reports that the attempt was throttled, which requeues the job (S67).
        throttled: Option<Throttled> = object::optional_by_name,
    }
}

extended! {
    /// The result of an attempt in a poll.
    #[derive(Eq)]
    ExtendedCompletion: Completion {
        /// The actual cost of the attempt, by window id (S65).
        cost: BTreeMap<String, u64> = costs::<_, 0>,
        /// Reports that the attempt was throttled, which requeues the job (S67).
        throttled: Option<Throttled> = object::optional_by_name,
    }
}

extended! {
    /// The body of `POST /v1/servers/{id}/poll`.
    #[derive(Default, Eq)]
    ExtendedPollRequest: PollRequest {}
    replaces completed: ExtendedCompletion = bounds::list::<_, _, POLL_ENTRIES_MAX>;
}

extended! {
    /// An attempt that is offered to a worker.
    ExtendedOffer: Offer {
        /// The costs given at launch, by window id (S62).
        cost: BTreeMap<String, u64>,
        /// The tenant (S69).
        tenant: Option<String>,
    }
}

extended! {
    /// The response to a poll.
    #[derive(Default)]
    ExtendedPollAnswer: PollAnswer {}
    replaces launches: ExtendedOffer;
}

extended! {
    /// A named job definition.
    #[derive(Default, Eq)]
    ExtendedEvent: Event {
        /// False drops the `rate` limits of all later sources, such as the category (S73). Defaults
        /// to true, which responses omit.
        inherit_rates: Option<bool>,
    }
}

extended! {
    /// A pool in a response.
    #[derive(Eq)]
    ExtendedPool: PoolView {
        /// When the pool's backoff ends (S66).
        backoff_until: Option<Timestamp>,
        /// The number of tenants with queued jobs; absent if there are none (S69).
        tenants: u64,
    }
}

extended! {
    /// An active window or bucket.
    #[derive(Eq)]
    ExtendedWindow: WindowView {
        /// When its backoff ends (S66).
        backoff_until: Option<Timestamp>,
    }
}

extended! {
    /// Explains a job's state, or predicts it in a dry run.
    #[derive(Eq)]
    ExtendedWhy: WhyView {
        /// The tenant. `position` and `behind` then refer to the tenant's own queue (S69).
        tenant: Option<String>,
    }
    replaces gates: ExtendedGate;
}

/// One admission check of a job. Only rate gates have the added fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ExtendedGate {
    /// The fields of the first release, also reachable through `Deref`.
    #[serde(flatten)]
    pub base: GateView,
    /// The units that the job needs; absent if 1 (S62).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<u64>,
    /// When the backoff of the pool or bucket ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// An earlier job that holds the gate until it can start (S64).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved_by: Option<String>,
}

impl From<GateView> for ExtendedGate {
    fn from(base: GateView) -> Self {
        Self {
            base,
            cost: None,
            backoff_until: None,
            reserved_by: None,
        }
    }
}

impl std::ops::Deref for ExtendedGate {
    type Target = GateView;

    fn deref(&self) -> &GateView {
        &self.base
    }
}
