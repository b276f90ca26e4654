//! Which resources a sender sees (S113). Only a key whose `read` is `own` or `bound` is limited.
//!
//! A handler treats whatever is not visible as absent. [`super::redact`] removes the names of such
//! resources from the views of visible ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Restrictions, Role};
use fermata_pool::command::Event;
use fermata_pool::id::{QuotaWindow, ScopeId};
use fermata_pool::limits::{Limit, LimitKind};
use fermata_pool::named_quota::{Quota, pool_of};
use fermata_pool::query::{JobSelector, JobView};

use super::rejections::unknown_job;

/// The names that a list may show, or `None` for all.
pub(crate) type Names = Option<BTreeSet<String>>;

#[derive(Clone)]
pub(crate) struct Visibility(Option<Own>);

#[derive(Clone)]
struct Own {
    key: Arc<ApiKey>,
    restrictions: Arc<Restrictions>,
    /// Whether its `read` is `bound` (S230).
    reads_bound: bool,
    /// Whether it sees only the jobs of its tenants (S230).
    reads_tenants: bool,
}

impl PartialEq for Visibility {
    fn eq(&self, other: &Self) -> bool {
        self.key().map(|key| &key.hash) == other.key().map(|key| &key.hash)
    }
}

impl Visibility {
    pub(crate) const ALL: Self = Self(None);

    pub(crate) fn of(
        key: Option<&Arc<ApiKey>>,
        restrictions: Option<&Arc<Restrictions>>,
        reads_bound: bool,
        reads_tenants: bool,
    ) -> Self {
        let is_limited = reads_bound || restrictions.is_some_and(|it| it.reads_own);
        Self(key.filter(|_| is_limited).map(|key| Own {
            key: Arc::clone(key),
            restrictions: restrictions.cloned().unwrap_or_default(),
            reads_bound,
            reads_tenants,
        }))
    }

    pub(crate) fn is_all(&self) -> bool {
        self.0.is_none()
    }

    /// The key, unless it reads everything.
    pub(crate) fn key(&self) -> Option<&ApiKey> {
        self.0.as_ref().map(|own| &*own.key)
    }

    /// The key's owner, unless it reads everything.
    pub(crate) fn owner(&self) -> Option<&Arc<str>> {
        self.key().map(|key| &key.owner)
    }

    /// Limits a list to the visible jobs. Those on a worker key's workers are left out.
    pub(crate) fn select_visible(&self, filter: &mut JobSelector) {
        if let Some(own) = &self.0 {
            filter.owner = Some(Box::from(&*own.key.owner));
            filter.tenants_of = own.reads_tenants.then(|| Arc::clone(&own.restrictions));
        }
    }

    fn allows(&self, check: impl FnOnce(&Own) -> bool) -> bool {
        self.0.as_ref().is_none_or(check)
    }

    /// A hidden job gets the same error as one that does not exist.
    pub(crate) fn find_job<'a>(
        &self,
        state: &'a ClusterState,
        id: &str,
    ) -> Result<JobView<'a>, ProblemDetails> {
        let view = state.job(id).filter(|it| self.sees_job(state, it));
        view.ok_or_else(|| unknown_job(id))
    }

    /// A worker also sees the jobs that it is running.
    pub(crate) fn sees_job(&self, state: &ClusterState, view: &JobView<'_>) -> bool {
        self.allows(|Own { key, .. }| {
            let owner = Some(&*key.owner);
            let worker = view.worker.filter(|_| key.role == Role::Worker);
            let is_own = state.job_owner(view.number) == owner
                && self.sees_jobs_of(state.job_options(view.number).tenant.as_deref());
            is_own || worker.is_some_and(|worker| state.worker_owner(worker) == owner)
        })
    }

    /// Whether the tenant of a job or child lets it be seen. A child or step may have another than its parent or run.
    pub(crate) fn sees_jobs_of(&self, tenant: Option<&str>) -> bool {
        self.allows(|own| !own.reads_tenants || own.restrictions.covers_jobs_of(tenant))
    }

    pub(crate) fn sees_job_id(&self, state: &ClusterState, id: &str) -> bool {
        self.allows(|_| {
            state
                .job(id)
                .is_some_and(|view| self.sees_job(state, &view))
        })
    }

    pub(crate) fn sees_event(&self, state: &ClusterState, id: &str) -> bool {
        self.allows(|own| {
            let is_listed = lists(&own.key.events, id);
            if is_listed || own.needs_events_listed() {
                return is_listed;
            }
            let event = state.event(id);
            if own.has_only_tenants() {
                return event.is_some();
            }
            event.is_some_and(|it| own.has_pool_of(state, it.definition))
                && !own.events_of_others(state).any(|it| it == id)
        })
    }

    /// An unbound key may submit even the events that it does not see (S58).
    pub(crate) fn may_name_event(&self, state: &ClusterState, id: &str) -> bool {
        let is_unbound = |key: &ApiKey| key.capacity_keys.is_empty() && key.events.is_empty();
        self.allows(|own| is_unbound(&own.key) && !own.needs_events_listed())
            || self.sees_event(state, id)
    }

    pub(crate) fn sees_quota(&self, state: &ClusterState, name: &str) -> bool {
        self.allows(|own| {
            (own.has_only_tenants() && (own.key.limits || state.quota(name).is_some()))
                || lists(&own.key.capacity_keys, name)
                || own.has_event_with(state, ScopeId::Capacity(name))
                || own.ancestors(state).any(|quota| *quota.name == *name)
        })
    }

    /// Whether a pool or bucket is visible, with its window, override, backoff and history.
    pub(crate) fn sees_scope(&self, state: &ClusterState, id: &str) -> bool {
        self.allows(|own| match ScopeId::parse(id) {
            Some(ScopeId::Capacity(key)) => self.sees_quota(state, key),
            Some(scope @ ScopeId::Rate(key)) => {
                (own.has_only_tenants() && own.key.limits)
                    || lists(&own.key.capacity_keys, key)
                    || own.has_event_with(state, scope)
            }
            Some(ScopeId::Event(event)) => self.sees_event(state, event),
            Some(ScopeId::Job(job) | ScopeId::Node { job, .. }) => self.sees_job_id(state, job),
            other => other.and_then(ScopeId::quota_window).is_some_and(|window| {
                window.tenant.is_none_or(|tenant| self.sees_tenant(tenant))
                    && self.sees_quota(state, &window.quota)
            }),
        })
    }

    /// Tenants have no owner, so a key with `read: "own"` sees only those that it lists.
    pub(crate) fn sees_tenant(&self, tenant: &str) -> bool {
        self.allows(|own| own.sees_all_tenants() || own.tenants().any(|it| it == tenant))
    }

    pub(crate) fn sees_worker(&self, state: &ClusterState, id: &str) -> bool {
        self.allows(
            |Own {
                 key, restrictions, ..
             }| {
                let Some(worker) = state.worker(id) else {
                    return false;
                };
                let (groups, owner) = (&worker.definition.groups, state.worker_owner(id));
                let mut targets = restrictions.targets.iter().flatten();
                // A worker has no owner between its registration and its first poll.
                let is_free = || {
                    let joinable = restrictions.groups.as_deref();
                    key.role == Role::Worker
                        && joinable.is_none_or(|all| groups.iter().all(|it| all.contains(it)))
                        && state.authorize_worker(key, id).is_ok()
                };
                key.worker.as_deref() == Some(id)
                    || targets.any(|it| **it == *id || groups.contains(it))
                    || owner.map_or_else(is_free, |owner| *owner == *key.owner)
            },
        )
    }

    pub(crate) fn sees_key(&self, state: &ClusterState, id: &str) -> bool {
        self.allows(|own| {
            state
                .key(id)
                .is_some_and(|it| it.key.owner == own.key.owner)
        })
    }

    pub(crate) fn events(&self, state: &ClusterState) -> Names {
        let own = self.0.as_ref()?;
        if own.has_only_tenants() && !own.needs_events_listed() {
            return None;
        }
        let listed = own.key.events.iter().map(ToString::to_string);
        if own.needs_events_listed() || own.key.capacity_keys.is_empty() {
            return Some(listed.collect());
        }
        let events = state.events("").map(|it| it.definition);
        let events = events.filter(|event| own.has_pool_of(state, event));
        let mut ids: BTreeSet<String> = events.map(|event| event.id.to_string()).collect();
        for id in own.events_of_others(state) {
            ids.remove(id);
        }
        ids.extend(listed);
        Some(ids)
    }

    pub(crate) fn categories(&self, state: &ClusterState) -> Names {
        let category = |id: &String| state.event(id)?.definition.category.as_deref();
        let events = self.events(state)?;
        Some(events.iter().filter_map(category).map(Into::into).collect())
    }

    pub(crate) fn quotas(&self, state: &ClusterState) -> Names {
        let scopes = self.scopes(state)?;
        let quotas = scopes.iter().filter_map(|id| state.quota_of_pool(id));
        Some(quotas.map(|quota| quota.name.to_string()).collect())
    }

    /// Omits the pools of single jobs, which would take a scan to find.
    pub(crate) fn scopes(&self, state: &ClusterState) -> Names {
        let own = self.0.as_ref()?;
        let mut ids: BTreeSet<String> = own.scopes_of_events(state).collect();
        ids.extend(own.key.events.iter().map(|id| ScopeId::Event(id).name()));
        for key in &own.key.capacity_keys {
            ids.extend([ScopeId::Capacity(key).name(), ScopeId::Rate(key).name()]);
        }
        ids.extend(own.ancestors(state).map(|quota| pool_of(&quota.name)));
        if own.has_only_tenants() {
            ids.extend(state.quotas("").map(|it| pool_of(&it.definition.name)));
        }
        let quotas = Vec::from_iter(ids.iter().filter_map(|id| state.quota_of_pool(id)));
        for quota in quotas {
            ids.extend(quota.rates.iter().map(|rate| quota.window_id(rate, None)));
            for tenant in own.tenants() {
                ids.extend(
                    state
                        .tenant_limits(quota, tenant)
                        .rates
                        .iter()
                        .map(|rate| quota.window_id(rate, Some(tenant))),
                );
                ids.insert(QuotaWindow::whole_tenant(&quota.name, tenant));
            }
        }
        Some(ids)
    }

    pub(crate) fn tenants(&self) -> Names {
        let own = self.0.as_ref().filter(|own| !own.sees_all_tenants())?;
        Some(own.tenants().map(Into::into).collect())
    }
}

impl Own {
    /// Whether the key sees only the events that it lists. A key that is limited to permits must
    /// not see its quota's events, which may belong to a team that has no keys.
    fn needs_events_listed(&self) -> bool {
        let targets = self.restrictions.targets.as_ref();
        (!self.reads_bound && !self.key.events.is_empty()) || targets.is_some_and(Vec::is_empty)
    }

    /// Such a key may use every event and quota, so it sees them. Without the `limits` right it sees no other capacity
    /// or rate key, which may be named after a customer.
    fn has_only_tenants(&self) -> bool {
        self.reads_bound && self.key.events.is_empty() && self.key.capacity_keys.is_empty()
    }

    fn sees_all_tenants(&self) -> bool {
        self.reads_bound && self.restrictions.tenants.is_none()
    }

    fn tenants(&self) -> impl Iterator<Item = &str> {
        self.restrictions.tenants.iter().flatten().map(|it| &**it)
    }

    fn scopes_of_events(&self, state: &ClusterState) -> impl Iterator<Item = String> {
        let events = self.key.events.iter().filter_map(|id| state.event(id));
        let scopes = events.flat_map(|it| state.scopes_of_event(it.definition));
        scopes.map(|(id, _)| id)
    }

    /// The ancestors of its quotas, which limit its work too.
    fn ancestors<'a>(&'a self, state: &'a ClusterState) -> impl Iterator<Item = &'a Quota> {
        let of_events = self
            .scopes_of_events(state)
            .filter_map(|id| Some(&state.quota_of_pool(&id)?.name));
        self.key
            .capacity_keys
            .iter()
            .chain(of_events)
            .flat_map(|name| state.quota_lineage(name).skip(1))
    }

    fn has_event_with(&self, state: &ClusterState, scope: ScopeId<'_>) -> bool {
        self.scopes_of_events(state)
            .any(|id| ScopeId::parse(&id) == Some(scope))
    }

    /// Whether the event or its category puts its jobs into the pool of a listed capacity key.
    fn has_pool_of(&self, state: &ClusterState, event: &Event) -> bool {
        let is_listed = |key: &str| lists(&self.key.capacity_keys, key);
        let names_key = |limit: &Limit| match &limit.kind {
            LimitKind::Job(job) => job.cap_key.as_deref().is_some_and(is_listed),
            _ => limit.quota_name().is_some_and(is_listed),
        };
        let category = event.category.as_deref().and_then(|id| state.category(id));
        let inherited = category.into_iter().flat_map(|it| &it.definition.limits);
        // Resolving the limits is much slower, and a list checks every event.
        if !event.limits.iter().chain(inherited).any(names_key) {
            return false;
        }
        let own = state.scopes_of_event(event).into_iter().next();
        let key = own
            .as_ref()
            .and_then(|(id, _)| ScopeId::parse(id)?.capacity_key());
        key.is_some_and(is_listed)
    }

    /// The events that other owners' submitter keys list, which a shared quota must not reveal.
    fn events_of_others<'a>(&'a self, state: &'a ClusterState) -> impl Iterator<Item = &'a str> {
        let keys = state.keys("").map(|it| &it.key);
        keys.filter(|it| it.role == Role::Submitter && it.owner != self.key.owner)
            .flat_map(|it| it.events.iter().map(|id| &**id))
    }
}

fn lists(names: &[Box<str>], name: &str) -> bool {
    names.iter().any(|it| **it == *name)
}

/// Lists `all` items, or else looks up the `names` after the cursor, without scanning the others.
pub(crate) fn select<T>(
    names: Names,
    after: &str,
    all: impl Iterator<Item = T>,
    get: impl Fn(&str) -> Option<T>,
) -> impl Iterator<Item = T> {
    let all = names.is_none().then_some(all);
    let names = names.into_iter().flatten();
    let named = names.filter(move |name| name.as_str() > after);
    let all = all.into_iter().flatten();
    all.chain(named.filter_map(move |name| get(&name)))
}
