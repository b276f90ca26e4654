//! Tracks the size of jobs and enforces the memory budget (S57).

use crate::model::job::{JobNumber, State};
use crate::model::limits::within;
use crate::model::memory::{
    BUDGET_BYTES_DEFAULT, BUDGET_BYTES_MAX, BUDGET_BYTES_MIN, GRACE_BYTES_MAX, MemoryUsage,
    attributes_bytes, job_bytes, options_bytes,
};
use crate::model::outcome::{Outcome, Refusal};
use crate::state::Pool;
use crate::state::index::usage::{Footprint, SharedRow, Usage};

impl Pool {
    /// The memory budget and its use.
    #[must_use]
    pub fn memory(&self) -> MemoryUsage {
        MemoryUsage {
            budget_bytes: self.budget_bytes(),
            used_bytes: self.index.usage.all.bytes,
            unfinished_bytes: self.index.usage.unfinished.bytes,
        }
    }

    pub(crate) fn budget_bytes(&self) -> Option<u64> {
        let stored = || self.memory_budget.get(&()).copied();
        self.features()
            .has_memory_budget()
            .then(|| stored().unwrap_or(BUDGET_BYTES_DEFAULT))
    }

    pub(super) fn set_memory_budget(&mut self, bytes: u64) -> Result<Outcome, Refusal> {
        within("budget_bytes", bytes, BUDGET_BYTES_MIN, BUDGET_BYTES_MAX)
            .map_err(Refusal::Invalid)?;
        self.memory_budget.insert((), bytes);
        Ok(Outcome::Done)
    }

    /// Raises the format. The first budget leaves room above the existing jobs, so that an upgrade
    /// neither evicts nor rejects any.
    pub(super) fn raise_format(&mut self, to: u32) -> Outcome {
        let used = self.index.usage.all.bytes;
        let needed = used + used / 4;
        let had_budget = self.features().has_memory_budget();
        let was_fair = self.features().schedules_fairly();
        let had_history = self.features().records_usage();
        self.header.format = self.header.format.max(to);
        if !had_history && self.features().records_usage() {
            self.begin_history();
        }
        if !was_fair && self.features().schedules_fairly() {
            self.reindex_heads();
        }
        if !had_budget && self.features().has_memory_budget() && needed > BUDGET_BYTES_DEFAULT {
            self.memory_budget.insert((), needed);
        }
        Outcome::Done
    }

    /// Whether launches must be rejected, because eviction cannot make room.
    pub(super) fn is_memory_full(&self) -> bool {
        self.budget_bytes()
            .is_some_and(|budget| self.index.usage.unfinished.bytes >= budget)
    }

    /// Whether the budget requires evicting a finished job.
    pub(crate) fn must_free_memory(&self) -> bool {
        let Usage {
            all, unfinished, ..
        } = &self.index.usage;
        // A partial copy does not know which job is the oldest.
        if self.is_partial || self.budget_bytes().is_none_or(|budget| all.bytes <= budget) {
            return false;
        }
        self.next_victim().is_some_and(|victim| {
            self.is_past_grace(victim) || all.bytes > unfinished.bytes + GRACE_BYTES_MAX
        })
    }

    /// Counts and indexes a job. Call after creating it, or changing its size, pool or result.
    pub(super) fn add_usage(&mut self, number: JobNumber) {
        if let Some(footprint) = self.footprint(number) {
            self.index.usage.add(&footprint);
        }
        self.list_job(number);
        self.track_dedup_key(number, true);
    }

    /// Undoes [`Pool::add_usage`]. Call before removing a job or making such a change.
    pub(super) fn subtract_usage(&mut self, number: JobNumber) {
        if let Some(footprint) = self.footprint(number) {
            self.index.usage.remove(&footprint);
        }
        self.unlist_job(number);
        self.track_dedup_key(number, false);
    }

    /// Computes the usage from the tables.
    pub(super) fn recount_usage(&self) -> Usage {
        let mut usage = Usage::default();
        for footprint in self
            .jobs
            .iter()
            .filter_map(|(number, _)| self.footprint(number))
        {
            usage.add(&footprint);
        }
        usage
    }

    fn footprint(&self, number: JobNumber) -> Option<Footprint> {
        let job = self.jobs.get(&number)?;
        let spec = self.index.interner.get(job.terms)?;
        let params_bytes = match self.params_of(number) {
            Some(params) => params.len() as u64,
            None => self.index.omitted_params.get(&number).copied().unwrap_or(0),
        };
        let (own_params, shared_params) = match self.params_keys.get(&number) {
            Some(key) => (0, Some((SharedRow::Params(*key), params_bytes))),
            None => (params_bytes, None),
        };
        let options = self
            .options_of(number)
            .map_or(0, |it| options_bytes(job, it))
            + attributes_bytes(self.job_attributes(number));
        Some(Footprint {
            own_bytes: job_bytes(job, &spec.terms, &spec.rules) + own_params + options,
            shared: [
                Some((SharedRow::Spec(job.terms), spec.bytes)),
                shared_params,
            ],
            is_finished: matches!(job.state, State::Ended(_)),
            owner: self
                .job_origins
                .get(&number)
                .and_then(|it| it.owner.clone()),
        })
    }
}
