//! Finds what still stops work after an operator's change, which may therefore not have helped.

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_api::pauses::PauseView;
use fermata_api::quotas::BackoffView;
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use super::export::all_pages;
use super::impact::unless_refused;
use crate::config::time::after_s;
use crate::output::flow;
use crate::output::pauses::{REASON_PAUSE, sentence};
use crate::output::printer::{Format, Printer};
use crate::text::printable;

const TENANTS_SHOWN_MAX: usize = 10;

/// What stops the work of a quota's name or an ID. The change has succeeded, so a failed lookup is
/// ignored.
pub(super) async fn of(client: &Client, id: &str, tenant: Option<&str>) -> Vec<Reason> {
    let mut reasons = status_reasons(client, id, tenant).await.unwrap_or_default();
    reasons.retain(|it| {
        matches!(
            it.state,
            ConditionState::Paused | ConditionState::Spent | ConditionState::Blocked
        )
    });
    // An idle pool or bucket may have no status.
    if ids::prefix(id).is_some()
        && !reasons.iter().any(|it| it.code == REASON_PAUSE)
        && let Ok(Some(pause)) = pause_of(client, id).await
    {
        let mut reason = Reason::default();
        (reason.state, reason.severity) = (ConditionState::Paused, Severity::Warning);
        (reason.code, reason.message) = (REASON_PAUSE.to_owned(), sentence(&pause));
        reasons.insert(0, reason);
    }
    reasons
}

/// Like [`of`], but only the pauses.
pub(super) async fn by_pauses(client: &Client, id: &str, tenant: Option<&str>) -> Vec<Reason> {
    let mut reasons = of(client, id, tenant).await;
    reasons.retain(|it| it.code == REASON_PAUSE);
    reasons
}

async fn status_reasons(client: &Client, id: &str, tenant: Option<&str>) -> Option<Vec<Reason>> {
    let condition = match (ids::prefix(id), tenant) {
        (_, Some(tenant)) => client.quota_tenant(id, tenant).await.ok()?.condition,
        (None, _) => client.get_quota(id).await.ok()?.usage?.condition,
        (Some(ids::RATE | ids::QUOTA_RATE), _) => client.get_window(id).await.ok()?.condition,
        _ => client.get_pool(id).await.ok()?.condition,
    };
    Some(condition?.reasons)
}

pub(super) async fn all_backoffs(client: &Client) -> Result<Vec<BackoffView>, ClientError> {
    all_pages(async |page| client.backoffs(&page).await).await
}

/// Finds none with a key that may not list them.
pub(super) async fn all_pauses(client: &Client) -> Result<Vec<PauseView>, ClientError> {
    let pauses = all_pages(async |page| client.list_pauses(&page).await).await;
    Ok(unless_refused(pauses)?.unwrap_or_default())
}

pub(super) async fn pause_of(client: &Client, id: &str) -> Result<Option<PauseView>, ClientError> {
    Ok(all_pauses(client).await?.into_iter().find(|it| it.id == id))
}

/// The lines that follow a command's result.
pub(super) fn lines(holds: &[Reason]) -> String {
    let line = |it| {
        format!(
            "  still held: {}\n",
            printable(&flow::reason(it, after_s(0)))
        )
    };
    holds.iter().map(line).collect()
}

/// Adds the holds, if there are any, to a command's JSON output.
pub(super) fn added_to(mut response: serde_json::Value, holds: &[Reason]) -> serde_json::Value {
    if !holds.is_empty() {
        response["still_holds"] = serde_json::json!(holds);
    }
    response
}

/// The lines below a table of quotas or pools, whose rows do not show the pauses of tenants.
pub(super) async fn paused_tenants(
    client: &Client,
    printer: Printer,
) -> Result<String, ClientError> {
    if printer.format != Format::Text {
        return Ok(String::new());
    }
    let mut all = all_pauses(client).await?;
    all.retain(|it| it.tenant.is_some());
    let shown = all.iter().take(TENANTS_SHOWN_MAX);
    let mut text = String::from_iter(shown.map(|it| sentence(it) + "\n"));
    if all.len() > TENANTS_SHOWN_MAX {
        text += &format!("and {} more\n", all.len() - TENANTS_SHOWN_MAX);
    }
    Ok(text)
}
