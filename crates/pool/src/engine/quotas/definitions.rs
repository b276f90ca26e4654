//! Stores and deletes quotas (S78, S82).

use crate::engine::definitions::{check_count, check_revision};
use crate::model::calendar::ZoneCalendar;
use crate::model::definitions::Event;
use crate::model::job::ScopeNumber;
use crate::model::limits::Limit;
use crate::model::named_quota::{QUOTAS_MAX, Quota, pool_of};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::queue::QueueKey;
use crate::model::scope::Gate;
use crate::state::Pool;
use crate::state::quotas::{StoredQuota, queues_of};
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    pub(crate) fn put_quota(
        &mut self,
        quota: &Quota,
        if_revision: Option<u64>,
        calendars: &[ZoneCalendar],
    ) -> Result<Outcome, Refusal> {
        quota.check().map_err(Refusal::Invalid)?;
        self.check_calendars(quota, calendars)
            .map_err(Refusal::Invalid)?;
        let old = self
            .quota_named(&quota.name)
            .ok()
            .map(|(_, it)| Arc::clone(it));
        let revision = self.next_revision(old.as_ref().map(|it| it.revision), if_revision)?;
        check_count(old.is_some(), self.quotas.len(), QUOTAS_MAX)?;
        if let Some(old) = &old {
            self.check_overrides_stay(&old.quota, quota)?;
        }

        let pool = self.scope_of(&pool_of(&quota.name));
        let mut windows = Vec::new();
        for rate in &quota.rates {
            let window = quota.window_id(rate, None);
            windows.push((self.scope_of(&window), window.into()));
        }
        let stored = Arc::new(StoredQuota {
            quota: quota.clone(),
            revision,
            windows,
        });
        self.index_quota(pool, &stored);
        let queues = self.queues_in(pool);
        for key in &queues {
            if let Some(head) = self.queues.get(key).map(|queue| queue.head) {
                self.unindex_head(head);
            }
        }
        // Calendars retime the windows of the old rates, so they precede the new row.
        for calendar in calendars {
            if quota
                .periods()
                .any(|it| it == (&*calendar.time_zone, calendar.period))
            {
                self.store_calendar(calendar);
            }
        }
        self.quotas.insert(pool, Arc::clone(&stored));
        self.touch_quota(pool);
        self.move_windows(old.as_ref().map(|it| &it.quota), quota);
        for key in &queues {
            self.queues.change(key, |queue| queue.gate = Gate::Due);
            if let Some(queue) = self.queues.get(key).cloned() {
                if self.head_tags.get(&queue.head).is_none() {
                    self.place_head(&queue);
                }
                self.index_head(&queue);
            }
        }
        self.refresh_head(pool);
        self.move_backoff_to_pool(quota);
        if let Some(old) = old {
            self.release_quota(pool, &old);
        }
        Ok(Outcome::Stored { revision })
    }

    pub(crate) fn delete_quota(
        &mut self,
        name: &str,
        if_revision: Option<u64>,
    ) -> Result<Outcome, Refusal> {
        let (pool, old) = self.quota_named(name)?;
        let old = Arc::clone(old);
        check_revision(if_revision, old.revision)?;
        let job = || Some(&*self.jobs.get(&self.index.members.any_in(pool)?)?.id);
        if let Some(by) = self.events_naming(name).next().or_else(job) {
            return Err(Refusal::InUse { by: by.into() });
        }
        self.touch_quota(pool);
        self.quotas.remove(&pool);
        self.index.quota_names.remove(name);
        self.retire_revision(old.revision);
        self.move_windows(Some(&old.quota), &Quota::new(name));
        self.release_quota(pool, &old);
        Ok(Outcome::Done)
    }

    pub(crate) fn index_quota(&mut self, pool: ScopeNumber, stored: &StoredQuota) {
        let index = &mut self.index;
        index.quota_names.insert(stored.quota.name.clone(), pool);
        index.quota_scopes.extend(stored.scopes(pool));
    }

    /// Drops the scopes and calendars that only a replaced or deleted quota needed.
    fn release_quota(&mut self, pool: ScopeNumber, old: &StoredQuota) {
        let new = self.quota_at(pool).cloned();
        for scope in old.scopes(pool) {
            if new
                .as_ref()
                .is_none_or(|new| new.scopes(pool).all(|it| it != scope))
            {
                self.index.quota_scopes.remove(&scope);
                self.drop_unused_scope(scope);
            }
        }
        for period in old.quota.periods() {
            let is_user = |stored: &Arc<StoredQuota>| stored.quota.periods().any(|it| it == period);
            let mut quotas = new.iter().chain(self.quotas.iter().map(|(_, it)| it));
            if !quotas.any(is_user) {
                drop(quotas);
                self.calendars.remove(&(period.0.into(), period.1));
            }
        }
    }

    /// The queues of a pool that have a managed head.
    fn queues_in(&self, pool: ScopeNumber) -> Vec<QueueKey> {
        let mut keys = Vec::new();
        for first in queues_of(pool, None) {
            let owner = first.owner;
            let queues = self.queues.range(first..).map(|(key, _)| key);
            keys.extend(queues.take_while(|key| key.owner == owner).cloned());
        }
        keys
    }

    /// The events that name a quota, themselves or in a workflow node.
    pub(crate) fn events_naming<'a>(&'a self, quota: &str) -> impl Iterator<Item = &'a str> {
        let users = self.events.iter();
        let users = users.filter(move |(_, it)| quotas_of(&it.event).any(|name| name == quota));
        users.map(|(id, _)| &**id)
    }

    /// Checks that the quotas which an event names exist (S79).
    pub(crate) fn check_quotas_of(&self, event: &Event) -> Result<(), Refusal> {
        quotas_of(event).try_for_each(|name| self.quota_named(name).map(|_| ()))
    }
}

fn quotas_of(event: &Event) -> impl Iterator<Item = &str> {
    let of_nodes = event.nodes.iter().flat_map(|node| &node.limits);
    event
        .limits
        .iter()
        .chain(of_nodes)
        .filter_map(Limit::quota_name)
}
