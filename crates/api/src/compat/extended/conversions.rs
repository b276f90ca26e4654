//! Conversions between the extended types and the current ones.

use std::mem::take;

use super::{
    ExtendedBatch, ExtendedBatchAnswer, ExtendedCompletedRequest, ExtendedCompletion,
    ExtendedDryRunAnswer, ExtendedDryRunResult, ExtendedEvent, ExtendedGate, ExtendedJob,
    ExtendedLaunch, ExtendedLaunchResult, ExtendedOffer, ExtendedPollAnswer, ExtendedPollRequest,
    ExtendedPool, ExtendedWhy, ExtendedWindow,
};
use crate::compat::{boxed, list};
use crate::events::EventDefinition;
use crate::jobs::{Batch, BatchResponse, BatchResult, CompletionReport, Job, Launch};
use crate::pools::{Pool, Window};
use crate::servers::{CompletedAttempt, JobOffer, PollResponse, WorkerPoll};
use crate::why::{DryRunResponse, Explanation, GateStatus, Prediction};

/// Like `convert!`, for the fields that a type adds to its `base`.
macro_rules! convert_added {
    ($extended:ident <=> $current:ident { $($field:ident $(: $with:path)?),* }) => {
        impl From<$extended> for $current {
            fn from(from: $extended) -> Self {
                Self {
                    $($field: convert!(@value from.$field $(, $with)?),)*
                    ..Self::from(from.base)
                }
            }
        }

        impl From<$current> for $extended {
            fn from(mut from: $current) -> Self {
                Self {
                    $($field: convert!(@value take(&mut from.$field) $(, $with)?),)*
                    base: from.into(),
                }
            }
        }
    };
}

convert_added!(ExtendedLaunch <=> Launch { cost, tenant, inherit_rates });
convert_added!(ExtendedJob <=> Job { cost, tenant, inherit_rates, throttles });
convert_added!(ExtendedCompletedRequest <=> CompletionReport { cost, throttled });
convert_added!(ExtendedCompletion <=> CompletedAttempt { cost, throttled });
convert_added!(ExtendedPollRequest <=> WorkerPoll { completed: list });
convert_added!(ExtendedOffer <=> JobOffer { cost, tenant });
convert_added!(ExtendedPollAnswer <=> PollResponse { launches: list });
convert_added!(ExtendedEvent <=> EventDefinition { inherit_rates });
convert_added!(ExtendedPool <=> Pool { backoff_until, tenants });
convert_added!(ExtendedWindow <=> Window { backoff_until });
convert_added!(ExtendedWhy <=> Explanation { tenant, gates: list });
convert_added!(ExtendedGate <=> GateStatus { cost, backoff_until, reserved_by });

convert!(ExtendedBatch <=> Batch { jobs: list });
convert!(ExtendedBatchAnswer <=> BatchResponse { results: list });
convert!(ExtendedLaunchResult <=> BatchResult { status, job: boxed, problem: boxed });
convert!(ExtendedDryRunAnswer <=> DryRunResponse { results: list });
convert!(ExtendedDryRunResult <=> Prediction { status, why: boxed, problem: boxed });
