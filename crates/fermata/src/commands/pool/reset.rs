//! `fermata pool reset`: discards the count of one window, or of all.

use fermata_api::pools::Window;
use fermata_client::Client;
use fermata_ids as ids;
use fermata_ids::amount::{of_window, plural};
use serde_json::json;

use crate::commands::export::for_each_item;
use crate::commands::impact::Impact;
use crate::commands::names::{Target, quota_or_id};
use crate::commands::quota::reset::{self as quota_reset, ResetArgs};
use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::text::printable;

/// How many windows a dry run lists. It counts the others.
const LISTED_MAX: usize = 50;

pub(super) async fn all(
    client: &Client,
    is_dry_run: bool,
    printer: Printer,
) -> Result<(), CommandError> {
    let queued = client.stats().await?.jobs.queued;
    let mut response = json!({ "reset": "all", "queued": queued });
    let affected = format!(
        ", budgets kept; affects up to {}\n",
        plural(queued, "queued job")
    );
    let text = if is_dry_run {
        let (listed, total) = open_windows(client).await?;
        (response["dry_run"], response["windows"]) = (true.into(), total.into());
        let mut text = format!("{} would be reset{affected}", plural(total, "window"));
        text.extend(listed.iter().map(discards));
        if total > listed.len() as u64 {
            text += &format!("  and {} more\n", total - listed.len() as u64);
        }
        text
    } else {
        client.reset_windows().await?;
        format!("all windows reset{affected}")
    };
    printer.show_next(&response, |_| text)
}

/// The first windows that a reset would discard, and how many there are.
async fn open_windows(client: &Client) -> Result<(Vec<Window>, u64), CommandError> {
    let (mut listed, mut total) = (Vec::new(), 0);
    let visit = |window: Window| {
        if !is_budget(&window) {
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
    if let Some(name) = quota.filter(|_| ids::prefix(id) == Some(ids::CAPACITY)) {
        return quota_reset::run(client, &ResetArgs::of(name, is_dry_run), printer).await;
    }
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
        let Some(used) = view.used else {
            return format!(": {nothing}");
        };
        let discarded = of_window(view.unit.as_deref(), used);
        format!(": {verb} {discarded}{}", impact.affected())
    });
    printer.show_next(&response, |_| format!("{id} {result}{effect}\n"))
}
