//! Finds what a bare name means: a quota, a capacity key, an event or a rate key.

use fermata_api::incidents::ImpactView;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use super::holds::all_backoffs;
use super::impact::unless_refused;
use crate::config::arguments::pool_id;
use crate::error::CommandError;

const PREFIXES: [&str; 3] = [ids::CAPACITY, ids::EVENT, ids::RATE];

/// What a command acts on, which decides between a pool and a rate bucket of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Slots,
    Rate,
    Override,
    Backoff,
    Any,
}

/// Returns the name if it is a quota's, and otherwise the ID of the one pool or rate bucket that has it.
/// An ID stays as it is, and so does a name with a tenant, which only quotas have.
pub(super) async fn quota_or_id(
    client: &Client,
    name: &str,
    tenant: Option<&str>,
    target: Target,
) -> Result<String, CommandError> {
    if ids::prefix(name).is_some() || tenant.is_some() {
        return Ok(name.to_owned());
    }
    match client.get_quota(name).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownPool) => {}
        // The command itself reports any other refusal.
        response => return Ok(unless_refused(response).map(|_| name.to_owned())?),
    }
    let mut found = match target {
        Target::Override => overridden(client, name).await?,
        Target::Backoff => backing_off(client, name).await?,
        Target::Slots | Target::Rate | Target::Any => Vec::new(),
    };
    let mut impacts = Vec::new();
    if found.is_empty() {
        impacts = candidates(client, name).await?;
        found = in_use(&impacts, target);
    }
    if found.is_empty() && target != Target::Override {
        // A key that is paused by its override may have no jobs left.
        found = overridden(client, name).await?;
    }
    match &found[..] {
        [id] => Ok(id.clone()),
        [] => Err(not_found(client, name, &impacts).await.into()),
        ids => Err(CommandError::Usage(format!(
            "{name:?} is ambiguous; give one of these IDs: {}",
            ids.join(", ")
        ))),
    }
}

/// The pool with this name or ID. A quota or capacity key comes before an event.
pub(super) async fn pool(client: &Client, name: &str) -> Result<String, ClientError> {
    let (pool, event) = (pool_id(name), ids::join(ids::EVENT, name));
    let is_event = ids::prefix(name).is_none()
        && !is_in_use(client, &pool).await?
        && is_in_use(client, &event).await?;
    Ok(if is_event { event } else { pool })
}

/// [`pool`] for an optional filter.
pub(super) async fn pool_filter(
    client: &Client,
    name: Option<&str>,
) -> Result<Option<String>, ClientError> {
    match name {
        Some(name) => Ok(Some(pool(client, name).await?)),
        None => Ok(None),
    }
}

/// Like [`pool`], or a rate bucket if no pool of that name has jobs or a window.
pub(super) async fn pool_or_bucket(client: &Client, name: &str) -> Result<String, ClientError> {
    let pool = pool(client, name).await?;
    if ids::prefix(name).is_some() || unless_refused(client.get_pool(&pool).await)?.is_some() {
        return Ok(pool);
    }
    let bucket = ids::join(ids::RATE, name);
    Ok(if is_in_use(client, &bucket).await? {
        bucket
    } else {
        pool
    })
}

async fn is_in_use(client: &Client, id: &str) -> Result<bool, ClientError> {
    Ok(unless_refused(client.impact(id).await)?.is_some_and(|impact| impact.in_use))
}

async fn candidates(client: &Client, name: &str) -> Result<Vec<(String, ImpactView)>, ClientError> {
    let mut candidates = Vec::new();
    for prefix in PREFIXES {
        let id = ids::join(prefix, name);
        let impact = unless_refused(client.impact(&id).await)?;
        candidates.extend(impact.map(|impact| (id, impact)));
    }
    Ok(candidates)
}

/// The IDs in use that have the target, or else all that are in use.
fn in_use(candidates: &[(String, ImpactView)], target: Target) -> Vec<String> {
    let used = || candidates.iter().filter(|(_, impact)| impact.in_use);
    let fits = |(id, impact): &&(String, ImpactView)| match target {
        Target::Slots => ids::prefix(id) != Some(ids::RATE),
        Target::Rate => impact.has_rate,
        Target::Override | Target::Backoff | Target::Any => true,
    };
    let any_fits = used().any(|candidate| fits(&candidate));
    let found = used().filter(|candidate| fits(candidate) || !any_fits);
    found.map(|(id, _)| id.clone()).collect()
}

/// The IDs of this name that have an override, which outlasts the jobs of its key.
async fn overridden(client: &Client, name: &str) -> Result<Vec<String>, ClientError> {
    let mut found = Vec::new();
    for id in PREFIXES.map(|prefix| ids::join(prefix, name)) {
        found.extend(unless_refused(client.override_of(&id).await)?.map(|_| id));
    }
    Ok(found)
}

/// The IDs of this name that have a backoff.
async fn backing_off(client: &Client, name: &str) -> Result<Vec<String>, ClientError> {
    let named = PREFIXES.map(|prefix| ids::join(prefix, name));
    let backoffs = unless_refused(all_backoffs(client).await)?;
    let ids = backoffs.into_iter().flatten().map(|backoff| backoff.id);
    Ok(ids.filter(|id| named.contains(id)).collect())
}

/// Whether the leader says that no event has this ID. A key that may not read events cannot tell.
pub(super) async fn event_is_missing(client: &Client, event: &str) -> bool {
    let found = client.get_event(event).await;
    found.is_err_and(|error| error.code() == Some(ErrorCode::EventMissing))
}

async fn not_found(
    client: &Client,
    name: &str,
    candidates: &[(String, ImpactView)],
) -> ClientError {
    let mut suggestions = candidates
        .iter()
        .filter_map(|(id, impact)| Some((id, impact.suggestion.as_deref()?)));
    let of_event = suggestions
        .clone()
        .find(|(id, _)| ids::prefix(id) == Some(ids::EVENT));
    let unknown = format!("no pool, rate bucket or quota in use is named {name:?}");
    let detail = match (of_event, suggestions.next()) {
        // Acting on the shared key would affect other events too, so the user must name it.
        (Some((_, pool)), _) if client.get_event(name).await.is_ok() => {
            format!("event {name:?} has no pool of its own; it uses {pool}")
        }
        // Without the prefix, because resetting a quota by its ID also resets its budgets.
        (_, Some((_, id))) => {
            let similar = ids::split(id).map_or(id, |(_, name)| name);
            format!("{unknown}; did you mean {similar:?}?")
        }
        (_, None) => {
            format!("{unknown}; see `fermata pool list`, or give an ID such as cap:{name}")
        }
    };
    ProblemDetails::new(ErrorCode::UnknownPool, detail).into()
}
