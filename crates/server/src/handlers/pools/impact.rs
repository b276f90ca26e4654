//! `GET /v1/pools/{id}/impact`. Overrides and resets accept any well-formed name, so this tells an
//! operator whether the name is the right one. The state is read in a limited number of short steps.

use axum::extract::State;
use axum::response::Response;
use fermata_api::incidents::{ImpactQuery, ImpactView};
use fermata_pool::ClusterState;
use fermata_pool::id::{ScopeId, is_bucket_name};
use fermata_pool::named_quota::{QuotaRate, pool_of};
use fermata_pool::query::PoolView;
use fermata_pool::time::Instant;
use fermata_replica::Replica;
use http::StatusCode;
use tokio::task::yield_now;

use crate::convert::pools;
use crate::convert::window_labels::WindowLabel;
use crate::protocol::extract::{Query, Scope};
use crate::protocol::response::json;
use crate::state::AppState;
use crate::warnings::overrides::{missed_steps, warnings};

const NAMES_PER_STEP: usize = 200;
const GROUPS_PER_STEP: usize = 1_000;
const STEPS_MAX: usize = 100;
const EVENTS_MAX: usize = 100;

pub(crate) async fn get(
    State(app): State<AppState>,
    Scope(id): Scope,
    Query(proposed): Query<ImpactQuery>,
) -> Response {
    let replica = &app.replica;
    let mut impact = current_use(replica, &id);
    if is_bucket_name(&id) && impact.quota.is_none() {
        impact.jobs = bucket_jobs(replica, &id).await;
        impact.running = None;
        impact.in_use |= impact.jobs > 0;
        impact.has_rate = impact.in_use;
    }
    let mut nearest = Nearest {
        id: &id,
        best: None,
    };
    search_events(replica, &mut impact, &mut nearest).await;
    if !impact.in_use && impact.suggestion.is_none() {
        search_keys(replica, &mut nearest).await;
        impact.suggestion = nearest.best.map(|(_, name)| name);
    }
    let at = replica.now();
    impact.warnings = replica.read(|state| warnings(state, &id, &impact, &proposed, at));
    let is_override = [proposed.amount, proposed.count, proposed.window_s] != [None; 3];
    if is_override {
        let missed = missed_steps(replica, &id).await;
        impact.warnings.extend(missed.map(|it| it.message));
    }
    json(StatusCode::OK, &impact)
}

fn current_use(replica: &Replica, id: &str) -> ImpactView {
    let at = replica.now();
    let mut impact = ImpactView::default();
    impact.running = Some(0);
    replica.read(|state| {
        if let Some(view) = state.scope_view(id, at) {
            impact.jobs = jobs(&view.pool);
            impact.running = Some(view.pool.running.into());
            impact.used = state.window_usage(id, at).as_ref().map(pools::used);
            impact.in_use = is_in_use(&view.pool);
            impact.has_rate = view.pool.rate.is_some() || view.pool.window.is_some();
        }
        add_quota(state, id, at, &mut impact);
        if let Some(event) = ScopeId::parse(id).and_then(|scope| state.event(scope.event()?)) {
            let own = state.scopes_of_event(event.definition).into_iter().next();
            impact.suggestion = own.map(|(name, _)| name).filter(|name| name != id);
        }
    });
    impact
}

/// A quota uses its pool and windows even while they are idle.
fn add_quota(state: &ClusterState, id: &str, at: Instant, impact: &mut ImpactView) {
    let WindowLabel {
        quota,
        unit,
        tenant,
        ..
    } = WindowLabel::of(state, id);
    let Some(quota) = quota.and_then(|name| state.quota(&name)) else {
        return;
    };
    let (quota, tenant) = (quota.definition, tenant.as_deref());
    (impact.quota, impact.unit) = (Some(quota.name.to_string()), unit);
    impact.rate = state.quota_rate_of(id).map(QuotaRate::name);
    let Some(usage) = state.quota_usage(&quota.name, tenant, at) else {
        return;
    };
    let has_rate = usage.rates.iter().any(|rate| rate.window == id);
    impact.has_rate |= has_rate;
    if !is_bucket_name(id) {
        // A parent's jobs are in the pools of its descendants.
        impact.jobs = impact.jobs.max(usage.running + usage.queued);
        impact.running = impact.running.max(Some(usage.running));
        impact.in_use = true;
        return;
    }
    impact.running = None;
    impact.in_use |= has_rate;
    if has_rate {
        impact.jobs = usage.running + usage.queued;
    } else {
        impact.suggestion = Some(pool_of(&quota.name));
    }
}

fn jobs(view: &PoolView<'_>) -> u64 {
    u64::from(view.running) + view.waiting + view.delayed
}

/// An override does not count, since it may be an earlier typo.
fn is_in_use(view: &PoolView<'_>) -> bool {
    jobs(view) > 0 || view.window.is_some()
}

async fn bucket_jobs(replica: &Replica, id: &str) -> u64 {
    let (mut total, mut cursor) = (0, None);
    for _ in 0..STEPS_MAX {
        let (jobs, next) = replica.read(|it| it.count_bucket_jobs(id, cursor, GROUPS_PER_STEP));
        (total, cursor) = (total + jobs, next);
        if cursor.is_none() {
            break;
        }
        yield_now().await;
    }
    total
}

async fn search_events(replica: &Replica, impact: &mut ImpactView, nearest: &mut Nearest<'_>) {
    let mut after = Box::<str>::default();
    while !(impact.has_rate && impact.more_events) {
        let events: Vec<_> = replica.read(|state| {
            let events = state.events(&after).take(NAMES_PER_STEP);
            events
                .map(|it| {
                    (
                        it.definition.id.clone(),
                        state.scopes_of_event(it.definition),
                    )
                })
                .collect()
        });
        if events.is_empty() {
            return;
        }
        for (event, scopes) in events {
            for (name, has_rate) in &scopes {
                if name == nearest.id {
                    impact.in_use = true;
                    impact.has_rate |= has_rate;
                }
                nearest.consider(without_prefix(name), name);
            }
            if scopes.iter().any(|(name, _)| name == nearest.id) {
                if impact.events.len() < EVENTS_MAX {
                    impact.events.push(event.to_string());
                } else {
                    impact.more_events = true;
                }
            }
            if let Some((state, _)) = scopes.first() {
                nearest.consider(&event, state);
            }
            after = event;
        }
        yield_now().await;
    }
}

/// Considers quotas, and the keys that submissions brought with them.
async fn search_keys(replica: &Replica, nearest: &mut Nearest<'_>) {
    let at = replica.now();
    for prefix in [fermata_ids::CAPACITY, fermata_ids::RATE] {
        let mut after = prefix.to_owned();
        for _ in 0..STEPS_MAX {
            let names: Vec<_> = replica.read(|state| {
                let views = state.scope_views(&after, at).take(NAMES_PER_STEP);
                let views = views.take_while(|it| it.pool.name.starts_with(prefix));
                let is_used =
                    |it: &PoolView<'_>| is_in_use(it) || state.quota_of_pool(it.name).is_some();
                views
                    .map(|it| (it.pool.name.to_owned(), is_used(&it.pool)))
                    .collect()
            });
            if names.is_empty() {
                break;
            }
            for (name, is_in_use) in names {
                if is_in_use {
                    nearest.consider(without_prefix(&name), &name);
                }
                after = name;
            }
            yield_now().await;
        }
    }
}

/// The name that is most similar to `id`, ignoring prefix and case.
struct Nearest<'a> {
    id: &'a str,
    best: Option<(usize, String)>,
}

impl Nearest<'_> {
    /// Suggests `name` if `spelling` is the closest so far.
    fn consider(&mut self, spelling: &str, name: &str) {
        let given = without_prefix(self.id).to_lowercase();
        let edits = strsim::osa_distance(&given, &spelling.to_lowercase());
        let is_best = self.best.as_ref().is_none_or(|(best, _)| edits < *best);
        if is_best && edits <= given.chars().count() / 3 {
            self.best = Some((edits, name.to_owned()));
        }
    }
}

fn without_prefix(id: &str) -> &str {
    fermata_ids::split(id).map_or(id, |(_, rest)| rest)
}
