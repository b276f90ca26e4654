//! The submission flags that `job submit` and `exec` share. A flag for a new submission field goes here.

use fermata_api::bounds::{COSTS_MAX, DURATION_S_MAX};
use fermata_api::jobs::{Launch, Priority};
use fermata_api::limits::Limit;
use fermata_ids as ids;

use super::arguments::{key, priority};
use super::cost::submission_cost;
use super::duration::seconds;
use crate::error::CommandError;

/// Holds the job of the enclosing `exec --event`, which is the default parent of a workflow step.
pub(crate) const WORKFLOW_VARIABLE: &str = "FERMATA_WORKFLOW";

#[derive(Debug, clap::Args)]
pub(crate) struct JobArgs {
    /// Quota to run under; see `fermata quota`
    #[arg(long, value_name = "NAME", value_parser = key)]
    quota: Option<String>,
    /// Priority from -100 to 100; higher starts first [default: the event's priority]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true, value_parser = priority)]
    priority: Option<Priority>,
    /// Cost of a start in a unit of the quota, such as tokens=1200, or in a window, such as
    /// rate:mail=5; may be repeated. N alone is enough if the other flags set exactly one rate
    /// [default: 1]
    #[arg(long, value_name = "[UNIT=]N", value_parser = submission_cost)]
    cost: Vec<(Option<String>, u64)>,
    /// Tenant; tenants take turns within a priority [default: the event's, or else the enclosing job's]
    #[arg(long, value_name = "NAME", value_parser = key)]
    pub(crate) tenant: Option<String>,
    /// Take no tenant from the event or the enclosing job
    #[arg(long, conflicts_with = "tenant")]
    no_tenant: bool,
    /// Abort the job if it has not started after this time; 0 means now or never
    #[arg(long, visible_alias = "queue-timeout-s", value_name = "DURATION", value_parser = seconds(0..=DURATION_S_MAX))]
    queue_timeout: Option<u64>,
    /// Drop the `rate` limits that the job would inherit
    #[arg(long)]
    no_inherit_rates: bool,
}

impl JobArgs {
    /// Adds the flags to a submission that already has its event and limits.
    pub(crate) fn apply(&self, mut request: Launch) -> Result<Launch, CommandError> {
        request.quota.clone_from(&self.quota);
        request.queue_timeout_s = self.queue_timeout;
        request.priority = self.priority;
        request.tenant.clone_from(&self.tenant);
        request.no_tenant = self.no_tenant;
        request.inherit_rates = self.no_inherit_rates.then_some(false);
        self.add_costs(&mut request)?;
        Ok(request)
    }

    fn add_costs(&self, request: &mut Launch) -> Result<(), CommandError> {
        for (window, amount) in &self.cost {
            let invalid = |allowed: String| CommandError::Setting {
                name: "--cost",
                given: match window {
                    Some(window) => format!("{window}={amount}"),
                    None => amount.to_string(),
                },
                allowed,
            };
            if window.is_none() && request.quota.is_some() {
                return Err(invalid(format!(
                    "but a quota's costs need a unit, as in tokens={amount}"
                )));
            }
            let Some(window) = window.clone().or_else(|| only_window(request)) else {
                return Err(invalid(format!(
                    "but the flags do not set exactly one rate; name the window or unit, as in \
                     rate:KEY={amount} or tokens={amount}"
                )));
            };
            if request.cost.contains_key(&window) {
                return Err(invalid(format!("but {window} already has a cost")));
            }
            if request.cost.len() == COSTS_MAX {
                return Err(invalid(format!("but at most {COSTS_MAX} are allowed")));
            }
            request.cost.insert(window, *amount);
        }
        Ok(())
    }
}

/// The window of the only rate in the submission's own limits.
fn only_window(request: &Launch) -> Option<String> {
    let mut windows = request.limits.iter().filter_map(|limit| match limit {
        Limit::Rate(limit) if limit.enabled => Some(Some(ids::join(ids::RATE, &limit.key))),
        Limit::Job(limit) if limit.enabled && limit.rate > 0 => {
            let key = limit.cap_key.as_deref().filter(|key| !key.is_empty());
            let of_event = || request.event.as_ref().map(|id| ids::join(ids::EVENT, id));
            Some(
                key.map(|key| ids::join(ids::CAPACITY, key))
                    .or_else(of_event),
            )
        }
        _ => None,
    });
    windows.next()?.filter(|_| windows.next().is_none())
}
