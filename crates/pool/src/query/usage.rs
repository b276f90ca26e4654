//! Finds the events and jobs that use a pool or bucket.

use crate::engine::ClusterState;
use crate::model::definitions::Event;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::job::{ScopeNumber, SpecNumber};
use crate::model::job_spec::Rules;
use alloc::string::String;
use alloc::vec::Vec;

/// A position for [`ClusterState::count_bucket_jobs`].
#[derive(Clone, Copy, Debug)]
pub struct UsageCursor((ScopeNumber, SpecNumber));

impl ClusterState {
    /// The pools and buckets that an event's limits name, and whether each has a rate. The event's
    /// own pool is first. Inherited limits and those of its workflow nodes count too.
    #[must_use]
    pub fn scopes_of_event(&self, event: &Event) -> Vec<(String, bool)> {
        let own = Rules::of(
            &self
                .definitions
                .resolve(&[], Some(event), &[], &self.header),
        );
        let mut scopes = Vec::new();
        if own.cap_key.is_none() {
            scopes.push((ScopeId::Event(&event.id).name(), own.rate.is_some()));
        }
        let nodes = event.nodes.iter();
        let nodes = nodes.map(|node| {
            Rules::of(
                &self
                    .definitions
                    .resolve(&[], None, &node.limits, &self.header),
            )
        });
        for rules in core::iter::once(own).chain(nodes) {
            let quota = rules
                .cap_key
                .as_deref()
                .and_then(|key| self.definitions.quota_named(key).ok());
            let windows = quota.map(|(_, it)| &it.windows);
            let has_rate = windows.map_or(rules.rate.is_some(), |it| !it.is_empty());
            scopes.extend(
                rules
                    .cap_key
                    .map(|key| (ScopeId::Capacity(&key).name(), has_rate)),
            );
            let of_quota = windows.into_iter().flatten().skip(1);
            scopes.extend(of_quota.map(|(_, window)| (String::from(&**window), true)));
            scopes.extend(rules.buckets.into_iter().map(|it| (it.name.into(), true)));
        }
        scopes
    }

    /// Counts a bucket's unfinished jobs in up to `groups_max` groups of jobs with the same pool
    /// and spec. Returns a cursor if there are more groups.
    #[must_use]
    pub fn count_bucket_jobs(
        &self,
        bucket: &str,
        from: Option<UsageCursor>,
        groups_max: usize,
    ) -> (u64, Option<UsageCursor>) {
        let from = from.map_or((ScopeNumber(0), SpecNumber(0)), |it| it.0);
        let mut groups = self.jobs.members().groups(from);
        let mut count = 0;
        let quota = QuotaWindow::parse(bucket)
            .and_then(|window| self.definitions.quota_named(&window.quota).ok());
        for ((pool, spec_number), jobs) in groups.by_ref().take(groups_max) {
            if let Some(spec) = self.jobs.interner().get(spec_number)
                && (spec.rules.buckets.iter().any(|it| &*it.name == bucket)
                    || quota.is_some_and(|(of, _)| of == pool))
            {
                count += jobs as u64;
            }
        }
        (count, groups.next().map(|(key, _)| UsageCursor(key)))
    }
}
