//! Applies the current rates of a task to its waiting jobs (S247).
//!
//! A job is updated just before it is evaluated, so an edit costs the same for any backlog.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::command::Executor;
use crate::model::id::bucket_name;
use crate::model::interned_spec::InternedSpec;
use crate::model::job_spec::{JobSpec, Source, SourcedLimit};
use crate::model::limits::{Limit, LimitKind, RateLimit};
use crate::model::rate::Rate;
use crate::parts::gates::Applicant;

impl ClusterState {
    /// The spec that a task's job needs for its event's current rates, or `None` if it keeps its own.
    pub(super) fn spec_with_current_rates(&self, job: &Applicant) -> Option<Arc<InternedSpec>> {
        let old = &*job.interned.spec;
        let id = old.event.as_deref()?;
        if old.executor != Executor::Worker || !self.is_task(id) {
            return None;
        }
        let event = &self.definitions.event(id)?.event;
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

    /// The job must not be in a queue, since its rates decide its lane.
    pub(super) fn replace_spec(&mut self, job: &Applicant, new: &InternedSpec) {
        let spec = self.jobs.intern(Cow::Borrowed(&new.spec), &mut self.header);
        self.jobs.replace_spec(job.number(), spec);
    }

    /// Call this after a command that may have changed a task's rates, which were `old`.
    pub(in crate::engine) fn task_rates_changed(&mut self, event: &str, old: &[RateLimit]) {
        let new = self.task_rates(event);
        if new == old {
            return;
        }
        for limit in new.iter().filter(|limit| !old.contains(limit)) {
            // Otherwise a window of a day would keep its length until that day is over.
            self.scopes()
                .reconfigure_bucket(&bucket_name(&limit.key), Rate::of_bucket(limit));
        }
        // A head that waits for its old rate may be able to start under the new one.
        self.scheduler().reindex_event(&event.into());
    }

    /// The rates that an event's waiting jobs follow. It has none unless it is a task's.
    pub(in crate::engine) fn task_rates(&self, event: &str) -> Vec<RateLimit> {
        let stored = self.definitions.event(event);
        let stored = stored.filter(|_| self.is_task(event));
        let limits = stored.into_iter().flat_map(|it| &it.event.limits);
        Vec::from_iter(limits.filter_map(|limit| match &limit.kind {
            LimitKind::Rate(rate) if limit.enabled => Some(rate.clone()),
            _ => None,
        }))
    }

    /// Only format 8 and later record the declarations of events, so no older log has a task.
    fn is_task(&self, event: &str) -> bool {
        self.definitions.event_declarations(event).is_some()
    }
}

fn is_rate(limit: &Limit) -> bool {
    limit.enabled && matches!(limit.kind, LimitKind::Rate(_))
}
