//! `GET /v1/pools`, by id or with pools in trouble first. It includes pools that have only failures left.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use axum::extract::State;
use axum::response::Response;
use fermata_api::flow::{PoolSort, PoolsQuery};
use fermata_api::pools;
use fermata_api::query::{Page, PageQuery};
use fermata_ids::{CAPACITY, EVENT, JOB, NODE};
use fermata_pool::ClusterState;
use fermata_pool::id::ScopeId;
use fermata_pool::time::Instant;
use http::StatusCode;
use tokio::task::yield_now;

use crate::convert::pools::named_pool;
use crate::convert::status;
use crate::convert::visibility::{Visibility, select};
use crate::handlers::pagination::{self, Numbered, items_max};
use crate::protocol::extract::Query;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

const POOLS_PER_STEP: usize = 250;
/// Ranking reads at most this many steps for each kind of pool.
const STEPS_MAX: usize = 200;
/// The pools of single jobs can be as numerous as jobs, so they follow all others unranked.
const UNRANKED: u64 = 99;

/// The severity, the backlog and the id.
type SortKey = (u64, Reverse<u64>, String);

pub(crate) async fn get(
    State(app): State<AppState>,
    visibility: Visibility,
    Query(query): Query<PoolsQuery>,
) -> Result<Response, ApiError> {
    let (sort, query) = query.into_parts();
    let at = app.replica.now();
    let ids = match sort {
        PoolSort::Status => by_status(&app, &visibility, &query, at).await?,
        _ => {
            let ids = |state: &ClusterState, after: &str, most| {
                by_id(state, &visibility, after, most, at)
            };
            app.page(&query, ids, String::clone)
        }
    };
    let mut items = Vec::new();
    for step in ids.items.chunks(POOLS_PER_STEP) {
        app.replica.read(|state| {
            let view = |id: &String| named_pool(state, id, &visibility, at, &app.calendar());
            items.extend(step.iter().filter_map(view));
        });
        yield_now().await;
    }
    let after = ids.after;
    Ok(json(StatusCode::OK, &Page::<pools::Pool> { items, after }))
}

fn by_id(
    state: &ClusterState,
    visibility: &Visibility,
    after: &str,
    most: usize,
    at: Instant,
) -> Vec<String> {
    let live = state.pools(after, at).map(|view| view.name).take(most);
    let failed = state.pools_with_recent_failures(after, at).take(most);
    let all = BTreeSet::from_iter(live.chain(failed.map(|(id, _)| id)));
    let all = all.into_iter().map(str::to_owned);
    let named = |id: &str| exists(state, id, at).then(|| id.to_owned());
    let ids = select(visibility.scopes(state), after, all, named);
    ids.take(most).collect()
}

fn exists(state: &ClusterState, id: &str, at: Instant) -> bool {
    state.pool(id, at).is_some() || state.recent_failures(id, at) > 0
}

fn sort_key(state: &ClusterState, id: String, at: Instant) -> SortKey {
    if matches!(ScopeId::parse(&id), Some(ScopeId::Job(_))) {
        return (UNRANKED, Reverse(0), id);
    }
    let (status, _, condition) = status::status(state, &id, None, &Visibility::ALL, at);
    // The severity comes first, because a spent budget has the same `status` as a rate that is merely full.
    let severity = condition.map_or_default(|it| it.severity);
    let waiting = state.pool(&id, at).map_or(0, |view| view.waiting);
    (
        status.map_or(UNRANKED, |it| 10 * severity as u64 + it as u64),
        Reverse(waiting),
        id,
    )
}

/// Up to `most` pools of one kind after a cursor, by id.
fn of_kind(
    state: &ClusterState,
    prefix: &str,
    after: &str,
    most: usize,
    at: Instant,
) -> Vec<String> {
    let live = state.scope_views(after, at).map(|view| view.pool.name);
    let live = live.take_while(|id| id.starts_with(prefix)).take(most);
    let failed = state
        .pools_with_recent_failures(after, at)
        .map(|(id, _)| id);
    let failed = failed.take_while(|id| id.starts_with(prefix)).take(most);
    let ids = BTreeSet::from_iter(live.chain(failed)).into_iter();
    ids.take(most).map(str::to_owned).collect()
}

/// Ranks the pools in short steps, and keeps the first after the cursor.
async fn by_status(
    app: &AppState,
    visibility: &Visibility,
    query: &PageQuery,
    at: Instant,
) -> Result<Page<String>, ApiError> {
    let cursor: Option<Numbered<Numbered<String>>> = pagination::after(query.after.as_deref())?;
    let cursor =
        cursor.map(|Numbered(severity, Numbered(waiting, id))| (severity, Reverse(waiting), id));
    let most = items_max(query.limit) + 1;
    let mut first = BTreeSet::<SortKey>::new();
    let mut consider = |state: &ClusterState, ids: Vec<String>| {
        for sort_key in ids.into_iter().map(|id| sort_key(state, id, at)) {
            if cursor.as_ref().is_none_or(|cursor| sort_key > *cursor) {
                first.insert(sort_key);
            }
            if first.len() > most {
                first.pop_last();
            }
        }
    };
    if let Some(ids) = app.replica.read(|state| visibility.scopes(state)) {
        app.replica.read(|state| {
            let ids = ids.into_iter().filter(|id| exists(state, id, at));
            consider(state, ids.collect());
        });
    } else {
        for prefix in [CAPACITY, EVENT, NODE] {
            let mut after = prefix.to_owned();
            for _ in 0..STEPS_MAX {
                let last = app.replica.read(|state| {
                    let ids = of_kind(state, prefix, &after, POOLS_PER_STEP, at);
                    let last = ids.get(POOLS_PER_STEP - 1).cloned();
                    consider(state, ids);
                    last
                });
                let Some(last) = last else { break };
                after = last;
                yield_now().await;
            }
        }
        let unranked = cursor.as_ref().filter(|(rank, ..)| *rank == UNRANKED);
        let after = unranked.map_or(JOB, |(_, _, id)| id.as_str());
        app.replica
            .read(|state| consider(state, of_kind(state, JOB, after, most, at)));
    }
    let has_more = first.len() == most && first.pop_last().is_some();
    let last = first.last().filter(|_| has_more);
    Ok(Page {
        after: last.map(|(severity, Reverse(waiting), id)| format!("{severity}/{waiting}/{id}")),
        items: first.into_iter().map(|(_, _, id)| id).collect(),
    })
}
