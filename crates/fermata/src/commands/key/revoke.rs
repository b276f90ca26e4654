//! `fermata key revoke`: revokes keys, and reports the work that their owners still have.

use std::collections::BTreeMap;

use fermata_api::auth::{KeyView, Secret};
use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::jobs::{JobSearch, JobState};
use fermata_client::Client;
use serde::Serialize;

use crate::commands::batch::for_each;
use crate::commands::export::all_pages;
use crate::error::CommandError;
use crate::output::printer::Printer;

/// Bounds the requests for one state's count.
const PAGES_MAX: usize = 10;

#[derive(Serialize)]
struct Revoked<'a> {
    revoked: &'a str,
    /// Absent if it could not be read, as when an admin revokes its own key.
    #[serde(flatten)]
    remaining: Option<Remaining>,
}

#[derive(Serialize)]
struct Remaining {
    owner: String,
    /// The owner's other valid keys.
    valid_keys: Vec<String>,
    /// The owner's unfinished jobs by state.
    unfinished: BTreeMap<&'static str, usize>,
    /// Whether there may be more jobs than were counted.
    truncated: bool,
}

pub(super) async fn revoke(
    client: &Client,
    ids: &[String],
    printer: Printer,
) -> Result<(), CommandError> {
    // A secret in the request's path would end up in errors and logs.
    if ids.iter().any(|id| Secret::is_well_formed(id)) {
        let message = "expected a key's id, but got its secret; `fermata key list` shows the ids";
        return Err(CommandError::Usage(message.to_owned()));
    }
    for_each(ids, printer.format, async |id| {
        // Read first, because a revoked key is no longer listed. A failure only omits the report.
        let keys = all_pages(async |query| client.keys(&query).await).await;
        let keys = keys.unwrap_or_default();
        let revoked = client.revoke_key(id).await;
        revoked.map_err(|error| CommandError::for_item("key", id, error))?;
        let remaining = remaining(client, id, &keys).await;
        let response = Revoked {
            revoked: id,
            remaining,
        };
        printer.show_next(&response, |_| format!("{id} revoked\n"))?;
        if let Some(remaining) = &response.remaining {
            printer.aside(&describe(remaining));
        }
        Ok(())
    })
    .await
}

async fn remaining(client: &Client, id: &str, keys: &[KeyView]) -> Option<Remaining> {
    let owner = &keys.iter().find(|key| key.id == id)?.owner;
    let others = keys
        .iter()
        .filter(|key| key.owner == *owner && key.id != id && !key.expired);
    let mut remaining = Remaining {
        owner: owner.clone(),
        valid_keys: others.map(|key| key.id.clone()).collect(),
        unfinished: BTreeMap::new(),
        truncated: false,
    };
    for (name, state) in [
        ("delayed", JobState::Delayed),
        ("queued", JobState::Queued),
        ("starting", JobState::Starting),
        ("active", JobState::Active),
    ] {
        let mut search = JobSearch::default();
        (search.owner, search.state) = (Some(owner.clone()), Some(state));
        search.limit = Some(PAGE_ITEMS_MAX);
        let mut jobs = 0;
        for _ in 0..PAGES_MAX {
            let page = client
                .list_jobs()
                .search(search.clone())
                .send()
                .await
                .ok()?;
            jobs += page.items.len();
            search.after = page.after;
            if search.after.is_none() {
                break;
            }
        }
        remaining.truncated |= search.after.is_some();
        if jobs > 0 {
            remaining.unfinished.insert(name, jobs);
        }
    }
    Some(remaining)
}

fn describe(remaining: &Remaining) -> String {
    let owner = &remaining.owner;
    let keys = match &remaining.valid_keys[..] {
        [] => {
            format!(
                "Owner {owner} has no valid key left, so any waiting takes and permits were cancelled.\n"
            )
        }
        keys => format!("Owner {owner} can still use: {}.\n", keys.join(", ")),
    };
    if remaining.unfinished.is_empty() {
        return format!("{keys}It has no unfinished jobs.\n");
    }
    let counts = remaining
        .unfinished
        .iter()
        .map(|(state, jobs)| format!("{jobs} {state}"));
    let counts = Vec::from_iter(counts).join(", ");
    let at_least = if remaining.truncated { "at least " } else { "" };
    format!(
        "{keys}Its unfinished jobs: {at_least}{counts}. See `fermata job list --owner {owner}`; \
         `fermata job cancel --force ID` frees a slot at once.\n"
    )
}
