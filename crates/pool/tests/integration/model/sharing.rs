//! The model's bottlenecks, and its sharing of slots (S136, S144).

use std::cmp::Reverse;

use fermata_pool::command::Command;

use super::families::{Level, lineage};
use super::gates::gates_of;
use super::history::{Fact, Gate, Job, Model, Number, Scope};
use super::job_spec;
use super::named_quotas::{pool_id, rates_of, reserve_at, settings_of};
use super::turns::Head;

impl Model {
    /// Whether a shared rate of this quota has recently opened for a waiting head.
    fn has_scarce_rates(&self, level: &Level<'_>) -> bool {
        let (pool, now) = (pool_id(level.quota), self.now());
        let is_deletion = |fact: &Fact| match fact {
            Fact::Configured(Command::DeleteQuota { quota, .. }) => *quota == level.quota.name,
            _ => false,
        };
        let facts = self.facts.iter().rev();
        facts.take_while(|fact| !is_deletion(fact)).any(
            |fact| matches!(fact, Fact::ScarceRates(of, until) if *of == pool && now <= *until),
        )
    }

    /// Whether a scope has had a backoff or the end of a pause since the previous entry.
    fn had_backoff(&self, scope: &str) -> bool {
        let (mut current, mut until, mut had) = (None, None, false);
        for fact in &self.facts {
            match fact {
                Fact::Entry { at, .. } => {
                    let previous = current.replace(*at);
                    had = until > previous;
                }
                Fact::Backoff(of, end) if **of == *scope => {
                    until = *end;
                    had |= end.is_some();
                }
                Fact::Pause(of, _) if **of == *scope => had = true,
                _ => {}
            }
        }
        had
    }

    fn lacks_rates(&self, job: &Job<'_>) -> bool {
        let count = if self.has_format(5) { usize::MAX } else { 1 };
        let mut levels = job.levels.iter().take(count);
        levels.any(|level| self.has_scarce_rates(level))
    }

    /// The pool whose accounts a job would use now. A job that is `starting` has not taken its slots yet.
    pub(crate) fn bottleneck(&self, job: &Job<'_>, starting: Option<Number>) -> Scope {
        if job.levels.len() < 2 || !self.has_format(5) {
            return job_spec::pool_of(job);
        }
        let (quotas, jobs) = (self.quotas(), self.jobs());
        let mut inwards = job.levels.clone();
        inwards.sort_by_cached_key(|level| {
            let lineages = quotas.iter().map(|it| lineage(&quotas, it, true));
            let under = lineages.filter(|it| it.contains(&level.quota)).count();
            (Reverse(under), self.creation_of(&pool_id(level.quota)))
        });
        let is_full = |level: &&Level<'_>| {
            let state = pool_id(level.quota);
            let holders = jobs
                .iter()
                .filter(|it| it.is_running() && it.is_under(&state));
            let used = holders.filter(|it| Some(it.number) != starting).count() as u64;
            let max = self.effective_amount(job, &state).map(u64::from);
            let max = max.filter(|max| *max == 0 || !job.is_take());
            max.is_some_and(|max| used + reserve_at(job, &state, max) + 1 >= max)
        };
        let has_limit = |it: &&Level<'_>| it.quota.max.is_some() || !it.quota.rates.is_empty();
        let scarce = inwards.iter().find(|level| self.has_scarce_rates(level));
        let found = scarce
            .or_else(|| inwards.iter().find(is_full))
            .or_else(|| inwards.iter().rfind(has_limit));
        pool_id(found.unwrap_or(&job.levels[0]).quota)
    }

    /// Notes a scarce rate, or gives a free slot to the tenant that holds the fewest.
    pub(crate) fn sharing(&self, holder: Head, gate: &Gate) -> Option<Vec<Fact>> {
        let job = self.job(holder.job);
        let own = job.quota.filter(|_| self.has_format(4))?;
        match gate {
            Gate::Rate(scope) if self.has_format(5) && self.had_backoff(scope) => None,
            Gate::Rate(scope) => {
                let quota = job.levels[job.depth_of(gate)?].quota;
                let (_, rate) = rates_of(quota, None)
                    .into_iter()
                    .find(|it| it.0 == *scope)?;
                let window_s = settings_of(rate).window_s.min(3_600);
                let state = pool_id(if self.has_format(5) { quota } else { own });
                let until = self.now().plus_s(window_s.into());
                Some(vec![Fact::ScarceRates(state, until)])
            }
            Gate::Slot(state) if !self.lacks_rates(&job) => {
                let lightest = self.lightest_rival(holder, state)?;
                let mut facts = self.move_before(&self.job(lightest), holder);
                facts.extend(self.exemption_from_flow(lightest));
                Some(facts)
            }
            _ => None,
        }
    }

    /// The later due head whose tenant holds the fewest of a pool's slots, if fewer than the holder's.
    fn lightest_rival(&self, holder: Head, pool: &str) -> Option<Number> {
        let (jobs, spans_children) = (self.jobs(), self.has_format(5));
        let job = &jobs[holder.job];
        let held = |job: &&Job<'_>| {
            let slots = if job.tenant().is_none() && spans_children {
                let is_alike = |it: &&Job<'_>| it.tenant().is_none() && it.quota == job.quota;
                let alike = jobs.iter().filter(is_alike);
                alike.filter(|it| it.is_running()).count() as u64
            } else {
                self.slots_of_tenant(job, pool)
            };
            // The scenarios' weights all divide this.
            slots * 60 / job.plan_weight()
        };
        let can_use_slot = |other: &Job<'_>| {
            let is_of_quotas = |gate: &Gate| match gate {
                Gate::Rate(scope) => !scope.starts_with("rate:"),
                other => *other != Gate::Worker,
            };
            let mut gates = gates_of(other).into_iter().filter(is_of_quotas);
            !self.lacks_rates(other) && gates.all(|gate| self.is_open(other, &gate))
        };
        let competes = |other: &&Job<'_>| {
            let is_relative = spans_children && other.is_under(pool);
            other.priority == job.priority
                && !other.is_take()
                && self.can_compete(other)
                && self.waits_for(other.number).is_none()
                && (other.quota == job.quota || (is_relative && can_use_slot(other)))
        };
        let later = self.heads().into_iter().filter(|it| it.rank > holder.rank);
        let rivals = later.map(|head| &jobs[head.job]).filter(competes);
        let lightest = rivals.min_by_key(held)?;
        (held(&lightest) < held(&job)).then_some(lightest.number)
    }
}
