//! The flags for a launch's costs and tenant (S62, S69, S73).

use fermata_api::bounds::{COSTS_MAX, COUNT_MAX};
use fermata_api::extended::ExtendedLaunch;
use fermata_api::jobs::LaunchRequest;
use fermata_api::limits::Limit;

use super::arguments::{key, number, pool};
use crate::error::CommandError;

#[derive(Debug, clap::Args)]
pub(crate) struct QuotaArgs {
    /// Units that a start takes from a window, such as rate:tokens=1200; may be repeated. WINDOW
    /// is optional if the other flags set exactly one rate [default: 1]
    #[arg(long, value_name = "[WINDOW=]N", value_parser = launch_cost)]
    cost: Vec<(Option<String>, u64)>,
    /// Tenant; tenants take turns within a priority
    #[arg(long, value_name = "NAME", value_parser = key)]
    pub(crate) tenant: Option<String>,
    /// Drop the `rate` limits that the job would inherit
    #[arg(long)]
    no_inherit_rates: bool,
}

impl QuotaArgs {
    /// Adds the flags to a launch that already has its limits.
    pub(crate) fn extend(&self, launch: LaunchRequest) -> Result<ExtendedLaunch, CommandError> {
        let mut launch = ExtendedLaunch::from(launch);
        for (window, amount) in &self.cost {
            let invalid = |allowed: String| CommandError::Setting {
                name: "--cost",
                given: match window {
                    Some(window) => format!("{window}={amount}"),
                    None => amount.to_string(),
                },
                allowed,
            };
            let Some(window) = window.clone().or_else(|| only_window(&launch)) else {
                return Err(invalid(format!(
                    "but the flags do not set exactly one rate; name the window, as in \
                     rate:KEY={amount}"
                )));
            };
            if launch.cost.contains_key(&window) {
                return Err(invalid(format!("but {window} already has a cost")));
            }
            if launch.cost.len() == COSTS_MAX {
                return Err(invalid(format!("but at most {COSTS_MAX} are allowed")));
            }
            launch.cost.insert(window, *amount);
        }
        launch.tenant.clone_from(&self.tenant);
        launch.inherit_rates = self.no_inherit_rates.then_some(false);
        Ok(launch)
    }
}

/// The window of the only rate in the launch's own limits.
fn only_window(launch: &LaunchRequest) -> Option<String> {
    let mut windows = launch.limits.iter().filter_map(|limit| match limit {
        Limit::Rate(limit) if limit.enabled => Some(Some(format!("rate:{}", limit.key))),
        Limit::Job(limit) if limit.enabled && limit.rate > 0 => {
            let key = limit.cap_key.as_deref().filter(|key| !key.is_empty());
            let of_event = || launch.event.as_ref().map(|id| format!("event:{id}"));
            Some(key.map(|key| format!("cap:{key}")).or_else(of_event))
        }
        _ => None,
    });
    windows.next()?.filter(|_| windows.next().is_none())
}

fn launch_cost(text: &str) -> Result<(Option<String>, u64), String> {
    cost(text, 1)
}

/// Parses `WINDOW=N`, where N may be 0.
pub(crate) fn actual_cost(text: &str) -> Result<(String, u64), String> {
    let (window, amount) = cost(text, 0)?;
    let window = window.ok_or("expected WINDOW=N, such as rate:tokens=900")?;
    Ok((window, amount))
}

fn cost(text: &str, least: u64) -> Result<(Option<String>, u64), String> {
    // A key may contain `=`.
    let (window, amount) = match text.rsplit_once('=') {
        Some((window, amount)) => (Some(pool(window)?), amount),
        None => (None, text),
    };
    Ok((window, number(least..=COUNT_MAX)(amount)?))
}
