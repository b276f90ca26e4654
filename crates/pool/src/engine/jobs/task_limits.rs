//! Applies the current rates and quota of a task to its waiting jobs (S247).
//!
//! A job is updated just before it is evaluated, so an edit costs the same for any backlog.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::model::command::Executor;
use crate::model::definitions::Event;
use crate::model::id::bucket_name;
use crate::model::interned_spec::InternedSpec;
use crate::model::job_spec::{JobSpec, Source, SourcedLimit};
use crate::model::limits::{Limit, LimitKind};
use crate::model::rate::Rate;
use crate::parts::gates::Applicant;

impl ClusterState {
    /// The spec that a task's job needs for its event's current limits, or `None` if it keeps its own.
    pub(super) fn spec_with_current_limits(&self, job: &Applicant) -> Option<Arc<InternedSpec>> {
        let id = job.interned.event.as_deref()?;
        if job.interned.spec.executor != Executor::Worker || !self.is_task(id) {
            return None;
        }
        let event = &self.definitions.event(id)?.event;
        let rates = self.spec_with_current_rates(job, event);
        let old = rates.as_ref().unwrap_or(&job.interned);
        self.spec_with_current_quota(job, &old.spec, event)
            .or(rates)
    }

    fn spec_with_current_rates(&self, job: &Applicant, event: &Event) -> Option<Arc<InternedSpec>> {
        let old = &*job.interned.spec;
        let rates_of = |source| {
            let limits = old.limits.iter().filter(move |it| it.source == source);
            limits.map(|it| &it.limit).filter(|it| is_rate(it))
        };
        if rates_of(Source::Event).eq(event.limits.iter().filter(|it| is_rate(it))) {
            return None;
        }
        let [own, node] = [Source::Submission, Source::Node]
            .map(|source| Vec::from_iter(rates_of(source).cloned()));
        let mut limits =
            (self.definitions).resolve_for(job.options(), &own, Some(event), &node, &self.header);
        limits.retain(|it| is_rate(&it.limit));
        let is_old_rate = |it: &&SourcedLimit| is_rate(&it.limit);
        if old.limits.iter().filter(is_old_rate).eq(&limits) {
            return None;
        }
        limits.extend(old.limits.iter().filter(|it| !is_old_rate(it)).cloned());
        limits.sort_by_key(|it| it.source);
        let interned = self.jobs.interner().describe(JobSpec {
            limits,
            ..old.clone()
        });
        // A job that costs more than a new rate allows could never start.
        let updated = Applicant {
            interned,
            ..job.clone()
        };
        let pool = &self.windows.scope(job.pool)?.name;
        self.gates().check_capacities(&updated, pool).ok()?;
        Some(updated.interned)
    }

    /// The limits that decide the job's pool are resolved together, because a quota takes the place of the others.
    /// A job that costs more than the quota allows waits for it, as it does when a quota is lowered.
    fn spec_with_current_quota(
        &self,
        job: &Applicant,
        old: &JobSpec,
        event: &Event,
    ) -> Option<Arc<InternedSpec>> {
        let of_pool = |source| {
            let limits = old.limits.iter().filter(move |it| it.source == source);
            limits.map(|it| &it.limit).filter(|it| is_of_pool(it))
        };
        let is_current = quota_in(of_pool(Source::Event)) == quota_in(&event.limits);
        if is_current || !self.features().moves_backlog_to_quota() {
            return None;
        }
        let [own, node] =
            [Source::Submission, Source::Node].map(|it| Vec::from_iter(of_pool(it).cloned()));
        let mut limits =
            (self.definitions).resolve_for(job.options(), &own, Some(event), &node, &self.header);
        let [new_quota, old_quota] =
            [&limits, &old.limits].map(|list| quota_in(list.iter().map(|it| &it.limit)));
        if new_quota == old_quota {
            return None;
        }
        limits.retain(|it| is_of_pool(&it.limit));
        let others = old.limits.iter().filter(|it| !is_of_pool(&it.limit));
        limits.extend(others.cloned());
        limits.sort_by_key(|it| it.source);
        Some(self.jobs.interner().describe(JobSpec {
            limits,
            ..old.clone()
        }))
    }

    /// The job must not be in a queue, since its limits decide its pool and lane.
    pub(super) fn replace_spec(&mut self, job: &Applicant, new: &InternedSpec) {
        let number = job.number();
        let Some(row) = self.jobs.get(number).required() else {
            return;
        };
        let name = self.jobs.pool_name(number, row, new).into_owned();
        let pool = self.windows.ensure_scope(&name, &mut self.header);
        let spec = self.jobs.intern(Cow::Borrowed(&new.spec), &mut self.header);
        if pool == job.pool {
            return self.jobs.replace_spec(number, spec, pool);
        }
        self.job_quotas().end_loans(number);
        self.windows.count_members(pool, 1);
        self.jobs.replace_spec(number, spec, pool);
        self.windows.count_members(job.pool, -1);
        self.scheduler().drop_unused_scope(job.pool);
        // It was accepted before, so the queue of its new pool must not abort it.
        self.jobs.exempt_from_skip(number);
        self.job_quotas().request_loans(number);
    }

    /// Call this after a command that may have changed a task's limits, which were `old`.
    pub(in crate::engine) fn task_limits_changed(&mut self, event: &str, old: &[Limit]) {
        let new = self.task_limits(event);
        if new == old {
            return;
        }
        for limit in new.iter().filter(|limit| !old.contains(limit)) {
            if let LimitKind::Rate(rate) = &limit.kind {
                // Otherwise a window of a day would keep its length until that day is over.
                self.scopes()
                    .reconfigure_bucket(&bucket_name(&rate.key), Rate::of_bucket(rate));
            }
        }
        // A head that waits for its old limits may be able to start under the new ones.
        self.scheduler().reindex_event(&event.into());
    }

    /// The limits that an event's waiting jobs follow. It has none unless it is a task's.
    pub(in crate::engine) fn task_limits(&self, event: &str) -> Vec<Limit> {
        let stored = self.definitions.event(event);
        let stored = stored.filter(|_| self.is_task(event));
        let limits = stored.into_iter().flat_map(|it| &it.event.limits);
        let follows_quota = self.features().moves_backlog_to_quota();
        let is_followed = |it: &&Limit| is_rate(it) || (follows_quota && quota_in([*it]).is_some());
        limits.filter(is_followed).cloned().collect()
    }

    /// Only format 8 and later record the declarations of events, so no older log has a task.
    fn is_task(&self, event: &str) -> bool {
        self.definitions.event_declarations(event).is_some()
    }
}

fn is_rate(limit: &Limit) -> bool {
    limit.enabled && matches!(limit.kind, LimitKind::Rate(_))
}

fn is_of_pool(limit: &Limit) -> bool {
    matches!(
        limit.kind,
        LimitKind::Job(_) | LimitKind::Queue(_) | LimitKind::Quota(_)
    )
}

fn quota_in<'a>(limits: impl IntoIterator<Item = &'a Limit>) -> Option<&'a str> {
    let mut enabled = limits.into_iter().filter(|it| it.enabled);
    enabled.find_map(Limit::quota_name)
}
