//! `fermata pool reset`: discards the count of one window, or of all.

use fermata_api::named_quotas::Quota;
use fermata_api::pools::Window;
use fermata_client::Client;
use fermata_ids as ids;
use fermata_ids::amount::{of_window, plural};
use serde_json::json;

use crate::commands::export::{all_pages, for_each_item};
use crate::commands::impact::{Impact, unless_refused};
use crate::commands::names::{Target, quota_or_id};
use crate::commands::quota::reset::{self as quota_reset, ResetArgs};
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::Printer;
use crate::text::printable;

/// How many windows a dry run lists. It counts the others.
const LISTED_MAX: usize = 50;

pub(super) async fn all(
    client: &Client,
    keeps_budgets: bool,
    is_dry_run: bool,
    printer: Printer,
) -> Result<(), CommandError> {
    let queued = client.stats().await?.jobs.queued;
    let quotas = if keeps_budgets {
        None
    } else {
        unless_refused(all_pages(async |page| client.list_quotas(&page).await).await)?
    };
    let mut response = json!({ "reset": "all", "queued": queued });
    let kept = if keeps_budgets { ", budgets kept" } else { "" };
    let affected = format!("{kept}; affects up to {}\n", plural(queued, "queued job"));
    let text = if is_dry_run {
        let (listed, total) = open_windows(client, keeps_budgets).await?;
        (response["dry_run"], response["windows"]) = (true.into(), total.into());
        let mut text = format!("{} would be reset{affected}", plural(total, "window"));
        text.extend(listed.iter().map(discards));
        if total > listed.len() as u64 {
            text += &format!("  and {} more\n", total - listed.len() as u64);
        }
        text
    } else {
        if keeps_budgets {
            client.reset_windows_keeping_budgets().await?;
        } else {
            client.reset_windows().await?;
        }
        format!("all windows reset{affected}")
    };
    for quota in quotas.iter().flatten() {
        warn_of_budgets(quota, is_dry_run, printer);
    }
    printer.show_next(&response, |_| text)
}

/// The first windows that a reset would discard, and how many there are.
async fn open_windows(
    client: &Client,
    keeps_budgets: bool,
) -> Result<(Vec<Window>, u64), CommandError> {
    let (mut listed, mut total) = (Vec::new(), 0);
    let visit = |window: Window| {
        if !(keeps_budgets && is_budget(&window)) {
            total += 1;
            if listed.len() < LISTED_MAX {
                listed.push(window);
            }
        }
    };
    for_each_item(async |page| client.list_windows(&page).await, visit).await?;
    Ok((listed, total))
}

/// A quota's rate of a day or longer. A calendar day may have only 23 hours.
fn is_budget(window: &Window) -> bool {
    const DAY_S: u64 = 86_400;
    window.period.is_some() || (window.quota.is_some() && window.window_s >= DAY_S)
}

fn discards(window: &Window) -> String {
    let amount = of_window(window.unit.as_deref(), window.count);
    format!("  {}: discards {amount}\n", printable(&window.id))
}

fn warn_of_budgets(quota: &Quota, is_dry_run: bool, printer: Printer) {
    let mut rates = quota.rates.iter().chain(quota.tenant_rates());
    if rates.any(|rate| rate.period.is_some()) {
        let result = if is_dry_run {
            "would be reset too: discards"
        } else {
            "were reset too: discarded"
        };
        let message = format!(
            "the budgets of quota {} {result} {}; --keep-budgets keeps the rates of a day or longer",
            quota.name.as_deref().unwrap_or_default(),
            quota_reset::all_usage(quota)
        );
        warn(printer.format, &message);
    }
}

pub(super) async fn one(
    client: &Client,
    name: &str,
    is_dry_run: bool,
    printer: Printer,
) -> Result<(), CommandError> {
    let id = &*quota_or_id(client, name, None, Target::Rate).await?;
    if ids::prefix(id).is_none() {
        return quota_reset::run(client, &ResetArgs::of(id, is_dry_run), printer).await;
    }
    let for_item = |error| CommandError::for_item("window", id, error);
    let impact = Impact::read(client, id).await.map_err(for_item)?;
    let quota = impact.view.as_ref().and_then(|view| view.quota.as_ref());
    let quota = match quota.filter(|_| ids::prefix(id) == Some(ids::CAPACITY)) {
        Some(name) => Some(client.get_quota(name).await.map_err(for_item)?),
        None => None,
    };
    let mut response = json!(impact);
    response["reset"] = id.into();
    let (result, verb, nothing) = if is_dry_run {
        response["dry_run"] = true.into();
        ("would be reset", "discards", "it has no open window")
    } else {
        client.reset_window(id).await.map_err(for_item)?;
        (
            "reset",
            "discarded",
            "it had no open window, so nothing changed",
        )
    };
    impact.warn(printer);
    let effect = impact.view.as_ref().map_or_else(String::new, |view| {
        let discarded = match (&quota, view.used) {
            (Some(quota), _) => quota_reset::all_usage(quota),
            (_, Some(used)) => of_window(view.unit.as_deref(), used),
            (_, None) => return format!(": {nothing}"),
        };
        format!(": {verb} {discarded}{}", impact.affected())
    });
    printer.show_next(&response, |_| format!("{id} {result}{effect}\n"))
}
