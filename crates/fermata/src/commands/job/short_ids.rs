//! Expands the end of a generated job ID, which is all that the dashboard's tables show.

use std::ops::Range;

use fermata_api::jobs::JobSearch;
use fermata_api::problem::ErrorCode;
use fermata_client::Client;

use crate::commands::impact::unless_refused;
use crate::error::CommandError;

/// A shorter text could match by accident, and a whole ID has at least 36 bytes.
const LENGTHS: Range<usize> = 8..36;
/// A longer list comes from a script, which has whole IDs and should not pay a request for each.
const IDS_MAX: usize = 100;
const MATCHES_NAMED_MAX: u32 = 5;

/// Replaces each short ID that exactly one visible job has. The command itself reports an unknown one.
pub(super) async fn expand(client: &Client, mut ids: Vec<&mut String>) -> Result<(), CommandError> {
    // A generated ID may have a number after a hyphen or a colon.
    let is_of_generated_id = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-' | b':');
    ids.retain(|id| LENGTHS.contains(&id.len()) && id.bytes().all(is_of_generated_id));
    if ids.len() > IDS_MAX {
        return Ok(());
    }
    for id in ids {
        match client.get_job(id).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownJob) => {}
            Err(error) if !error.is_forbidden() => return Err(error.into()),
            _ => continue,
        }
        match &matches(client, id).await?[..] {
            [] => {}
            [whole] => id.clone_from(whole),
            several => {
                return Err(CommandError::Usage(format!(
                    "short ID \"{id}\" is ambiguous; give more of it. Its jobs include {}",
                    several.join(", ")
                )));
            }
        }
    }
    Ok(())
}

/// Each request reads a bounded number of jobs, so only the last page shows that a match is unique.
async fn matches(client: &Client, short: &str) -> Result<Vec<String>, CommandError> {
    let (mut search, mut found) = (JobSearch::default(), Vec::new());
    (search.short_id, search.limit) = (Some(short.to_owned()), Some(MATCHES_NAMED_MAX));
    while let Some(page) = unless_refused(client.list_jobs().search(search.clone()).send().await)? {
        found.extend(page.items.into_iter().map(|job| job.id));
        search.after = page.after;
        if search.after.is_none() || found.len() > 1 {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}
