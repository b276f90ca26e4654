//! Finds the values in older commands that only a format with named quotas allows.

use crate::model::attribute::Attribute;
use crate::model::command::Command;
use crate::model::id::{is_quota_bucket, is_unit};
use crate::model::limits::{Limit, LimitKind};
use crate::model::quota::{BACKOFF_S_MAX, Cost, LONG_BACKOFF_S_MAX, Throttle};

impl Command {
    /// Whether the command has a quota, a unit, a quota's window ID or a long backoff.
    pub(crate) fn has_named_quota_values(&self) -> bool {
        match self {
            Command::With {
                command,
                attributes,
            } => command.has_named_quota_values() || attributes.iter().any(in_attribute),
            Command::Submit(request) | Command::SubmitWith { request, .. } => {
                in_limits(&request.limits)
            }
            Command::SubmitWithOptions {
                request, options, ..
            } => in_limits(&request.limits) || in_costs(&options.costs),
            Command::CompletedWithReport { report, .. } => {
                in_costs(&report.costs) || report.throttle.as_ref().is_some_and(in_throttle)
            }
            Command::PutEvent { event, .. } | Command::PutEventWith { event, .. } => {
                in_limits(&event.limits) || event.nodes.iter().any(|it| in_limits(&it.limits))
            }
            Command::PutCategory { category, .. } => in_limits(&category.limits),
            Command::PutSettings { settings, .. } => {
                in_limits(&settings.universal_event_limits)
                    || in_limits(&settings.universal_workflow_limits)
            }
            Command::BackOff { scope, for_s } => is_quota_bucket(scope) || is_long(*for_s),
            Command::Reset { scope }
            | Command::PutOverride { scope, .. }
            | Command::PutLargeOverride { scope, .. }
            | Command::ClearBackoff { scope } => is_quota_bucket(scope),
            _ => false,
        }
    }
}

fn in_attribute(attribute: &Attribute) -> bool {
    match attribute {
        Attribute::Costs(costs) => in_costs(costs),
        Attribute::Throttle(throttle) => in_throttle(throttle),
        _ => false,
    }
}

fn in_limits(limits: &[Limit]) -> bool {
    limits
        .iter()
        .any(|it| matches!(it.kind, LimitKind::Quota(_)))
}

fn in_costs(costs: &[Cost]) -> bool {
    costs
        .iter()
        .any(|it| is_unit(&it.window) || is_quota_bucket(&it.window))
}

fn in_throttle(throttle: &Throttle) -> bool {
    is_long(throttle.retry_after_s) || throttle.window.as_deref().is_some_and(is_quota_bucket)
}

/// A backoff beyond both bounds is invalid on every format.
fn is_long(backoff_s: u64) -> bool {
    backoff_s > BACKOFF_S_MAX && backoff_s <= LONG_BACKOFF_S_MAX
}
