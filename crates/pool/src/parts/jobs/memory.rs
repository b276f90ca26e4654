//! Tracks the size of jobs and enforces the memory budget (S57).

use crate::collections::digest::hash_of;
use crate::collections::sorted::SortedMap;
use crate::model::format::Features;
use crate::model::job::{Job, JobNumber, State};
use crate::model::limits::within;
use crate::model::memory::{
    BUDGET_BYTES_DEFAULT, BUDGET_BYTES_MAX, BUDGET_BYTES_MIN, LANE_BYTES, MemoryUsage,
    PERMIT_HEADROOM_DIVISOR, attributes_bytes, awaited_bytes, job_bytes, options_bytes, run_bytes,
    value_bytes,
};
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::jobs::Jobs;
use crate::parts::jobs::index::sizes::{Footprint, ShareKind, SharedRow, Sizes};
use crate::parts::jobs::params::params_key;
use crate::schema::header::Header;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Jobs {
    /// The memory budget and its use.
    pub(crate) fn memory(
        &self,
        features: Features,
        [tenant_bytes, receipt_bytes, ledger_bytes]: [u64; 3],
    ) -> MemoryUsage {
        MemoryUsage {
            budget_bytes: self.budget_bytes(features),
            used_bytes: self.all_bytes(features) + tenant_bytes + receipt_bytes + ledger_bytes,
            ledger_bytes,
            tenant_bytes,
            receipt_bytes,
            unfinished_bytes: self.unfinished_bytes(features),
        }
    }

    fn lane_bytes(&self, features: Features) -> u64 {
        self.sizes.lanes.bytes * u64::from(features.budgets_lanes())
    }

    pub(super) fn all_bytes(&self, features: Features) -> u64 {
        self.sizes.all.bytes + self.lane_bytes(features)
    }

    /// What eviction cannot free.
    fn unfinished_bytes(&self, features: Features) -> u64 {
        self.sizes.unfinished.bytes + self.sizes.held_bytes + self.lane_bytes(features)
    }

    pub(crate) fn budget_bytes(&self, features: Features) -> Option<u64> {
        let stored = || self.tables.memory_budget.get(&()).copied();
        features
            .has_memory_budget()
            .then(|| stored().unwrap_or(BUDGET_BYTES_DEFAULT))
    }

    /// What tenants and receipts leave of the budget, but at least half, so that they cannot stop all jobs.
    pub(super) fn budget_for_jobs(&self, features: Features) -> Option<u64> {
        self.budget_bytes(features)
            .map(|budget| budget - self.other_bytes.min(budget / 2))
    }

    pub(crate) fn set_other_bytes(&mut self, bytes: u64) {
        self.other_bytes = bytes;
    }

    pub(crate) fn set_memory_budget(&mut self, bytes: u64) -> Result<Outcome, Refusal> {
        within("budget_bytes", bytes, BUDGET_BYTES_MIN, BUDGET_BYTES_MAX)
            .map_err(Refusal::Invalid)?;
        self.tables.memory_budget.insert((), bytes);
        Ok(Outcome::Done)
    }

    /// Gives an upgraded cluster a budget with room above its jobs, so that none is evicted or rejected.
    pub(crate) fn set_first_budget(&mut self) {
        let needed = self.sizes.all.bytes + self.sizes.all.bytes / 4;
        if needed > BUDGET_BYTES_DEFAULT {
            self.tables.memory_budget.insert((), needed);
        }
    }

    #[cfg(test)]
    pub(crate) fn add_unfinished_bytes(&mut self, bytes: u64) {
        self.sizes.all.bytes += bytes;
        self.sizes.unfinished.bytes += bytes;
    }

    pub(crate) fn unfinished_of(&self, owner: &str) -> u64 {
        self.sizes.owners.get(owner).copied().unwrap_or(0)
    }

    /// Rejects new jobs at the limit on their number or size (S47, S57).
    pub(crate) fn check_cluster_room(&self, header: &Header) -> Result<(), Refusal> {
        let unfinished_max = u64::from(header.settings.unfinished_max);
        let is_full = header.unfinished >= unfinished_max || self.is_memory_full(header.features());
        if is_full {
            Err(Refusal::ClusterFull)
        } else {
            Ok(())
        }
    }

    /// Runs may take only a part of the cluster's room. If they filled it, none could submit a step or end.
    pub(crate) fn has_room_for_run(&self, workflow: &str, header: &Header) -> bool {
        let features = header.features();
        let is_bounded = features.bounds_workflows();
        let quarters = if is_bounded { 3 } else { 2 };
        let fits = |used: u64, room: u64| 4 * used < quarters * room;
        let budget = self.budget_for_jobs(features);
        fits(self.sizes.run_count, header.settings.unfinished_max.into())
            && budget.is_none_or(|budget| fits(self.sizes.runs.bytes, budget))
            && (!is_bounded || self.leaves_room(ShareKind::Runs, &workflow.into(), 1, header))
    }

    /// A step or child can wait to be submitted, and a run cannot, so those get the smaller share.
    pub(crate) fn has_room_for_step(&self, workflow: &Arc<str>, header: &Header) -> bool {
        if header.features().bounds_workflows() {
            self.leaves_room(ShareKind::Steps, workflow, 4, header)
        } else {
            self.check_cluster_room(header).is_ok()
        }
    }

    /// Whether the free room is over `factor` times a workflow's share. However many workflows are stuck,
    /// some room then remains for other work (S236).
    fn leaves_room(&self, kind: ShareKind, name: &Arc<str>, factor: u64, header: &Header) -> bool {
        let shares = &self.sizes.shares[kind as usize];
        let jobs = header.unfinished + factor * shares.jobs.get(name);
        jobs < u64::from(header.settings.unfinished_max)
            && self.has_free_bytes(factor * shares.bytes.get(name), header)
    }

    fn has_free_bytes(&self, bytes: u64, header: &Header) -> bool {
        let budget = self.budget_for_jobs(header.features());
        budget.is_none_or(|budget| self.unfinished_bytes(header.features()) + bytes < budget)
    }

    /// Parents that filled the cluster would leave no room for their children.
    pub(crate) fn has_room_for_parent(&self, job: JobNumber, header: &Header) -> bool {
        let event = self.event_of(job).cloned().unwrap_or_default();
        let parents = self.sizes.shares[ShareKind::Parents as usize]
            .jobs
            .get(&event);
        header.unfinished + parents < u64::from(header.settings.unfinished_max)
    }

    /// Whether the parents of this one's event would still take less of the budget than is free (S240).
    pub(crate) fn has_memory_for_children(
        &self,
        parent: JobNumber,
        added_bytes: u64,
        header: &Header,
    ) -> bool {
        let event = self.event_of(parent).cloned().unwrap_or_default();
        let share = self.sizes.shares[ShareKind::Parents as usize]
            .bytes
            .get(&event);
        self.has_free_bytes(share + 2 * added_bytes, header)
    }

    /// Whether there is room for a permit, which may exceed the budget a little.
    pub(crate) fn has_permit_headroom(&self, header: &Header) -> bool {
        let features = header.features();
        let fits =
            |budget| self.unfinished_bytes(features) < budget + budget / PERMIT_HEADROOM_DIVISOR;
        features.has_permit_headroom()
            && header.unfinished < u64::from(header.settings.unfinished_max)
            && self.budget_for_jobs(features).is_some_and(fits)
    }

    /// Whether submissions must be rejected, because eviction cannot make room.
    pub(crate) fn is_memory_full(&self, features: Features) -> bool {
        self.budget_for_jobs(features)
            .is_some_and(|budget| self.unfinished_bytes(features) >= budget)
    }

    /// Counts and indexes a job. Call after creating it, or changing its size, pool or result.
    pub(super) fn count_and_list(&mut self, number: JobNumber) {
        if let Some(footprint) = self.footprint(number) {
            self.sizes.add(&footprint);
            self.index_finished(number, &footprint, true);
        }
        self.list_job(number);
        self.track_dedup_key(number, true);
    }

    /// Undoes `count_and_list`. Call before removing a job or making such a change.
    pub(super) fn uncount_and_unlist(&mut self, number: JobNumber) {
        if let Some(footprint) = self.footprint(number) {
            self.sizes.remove(&footprint);
            self.index_finished(number, &footprint, false);
        }
        self.unlist_job(number);
        self.track_dedup_key(number, false);
    }

    /// Runs a change to a job's size, or to whether it can be evicted.
    pub(super) fn resize(&mut self, number: JobNumber, change: impl FnOnce(&mut Jobs)) {
        self.uncount_and_unlist(number);
        change(self);
        self.count_and_list(number);
    }

    /// Gives the partial copy of a dry run the budget and memory use of the whole state. `inheritable` are
    /// the parameters of the copied events.
    pub(crate) fn adopt_sizes<'a>(
        &mut self,
        whole: &Jobs,
        events: impl Iterator<Item = Arc<str>>,
        inheritable: impl Iterator<Item = &'a [u8]>,
    ) {
        let mut rows = Vec::from_iter(inheritable.map(params_key).map(SharedRow::Params));
        rows.extend(
            self.tables
                .specs
                .iter()
                .map(|(spec, _)| SharedRow::Spec(*spec)),
        );
        let omitted = self.omitted_params.insert(SortedMap::default());
        for (number, job) in self.tables.jobs.iter() {
            rows.push(whole.lane_row(number, job));
            omitted.extend(
                whole
                    .params_of(number)
                    .map(|params| (number, params.len() as u64)),
            );
            if let Some(key) = whole.tables.params_keys.get(&number) {
                self.tables.params_keys.insert(number, *key);
                rows.push(SharedRow::Params(*key));
            }
        }
        self.other_bytes = whole.other_bytes;
        self.sizes = Sizes {
            all: whole.sizes.all.partial(&rows),
            unfinished: whole.sizes.unfinished.partial(&rows),
            lanes: whole.sizes.lanes.partial(&rows),
            runs: whole.sizes.runs.partial(&rows),
            run_count: whole.sizes.run_count,
            held_bytes: whole.sizes.held_bytes,
            ..Sizes::default()
        };
        let runs = ShareKind::Runs as usize;
        self.sizes.shares[runs] = whole.sizes.shares[runs].partial(events);
        if let Some(bytes) = whole.tables.memory_budget.get(&()) {
            self.tables.memory_budget.insert((), *bytes);
        }
    }

    pub(super) fn check_sizes(&self) -> Result<(), String> {
        let usage = self.recount_sizes();
        if usage != self.sizes {
            return Err(format!("{usage:?} in use, {:?} counted", self.sizes));
        }
        let mut shared = self.tables.shared_params.iter();
        if shared.any(|(key, _)| !usage.all.refers_to(SharedRow::Params(*key))) {
            return Err("shared parameters are unused".into());
        }
        Ok(())
    }

    /// Computes the usage from the tables.
    fn recount_sizes(&self) -> Sizes {
        let mut usage = Sizes::default();
        for footprint in self
            .tables
            .jobs
            .iter()
            .filter_map(|(number, _)| self.footprint(number))
        {
            usage.add(&footprint);
        }
        usage
    }

    fn lane_row(&self, number: JobNumber, job: &Job) -> SharedRow {
        let tenant = self.job_options(number).tenant.as_deref();
        SharedRow::Lane(job.spec, tenant.map_or(0, hash_of))
    }

    pub(super) fn footprint(&self, number: JobNumber) -> Option<Footprint> {
        let job = self.get(number)?;
        let interned = self.interner.get(job.spec)?;
        let params_bytes = match self.params_of(number) {
            Some(params) => params.len() as u64,
            None => {
                let omitted = self.omitted_params.as_ref();
                omitted
                    .and_then(|sizes| sizes.get(&number).copied())
                    .unwrap_or(0)
            }
        };
        let (own_params, shared_params) = match self.tables.params_keys.get(&number) {
            Some(key) => (0, Some((SharedRow::Params(*key), params_bytes))),
            None => (params_bytes, None),
        };
        let options = self.options(number).map_or(0, |it| options_bytes(job, it))
            + attributes_bytes(self.attributes(number));
        let run = self
            .run(number)
            .and_then(|run| Some(run_bytes(self.graph(number)?, run)));
        let is_finished = matches!(job.state, State::Ended(_));
        let fan_out = self.own_fan_out(number).map(|(_, fan_out)| fan_out);
        let is_pinned = fan_out.is_some_and(|it| it.is_pinned);
        let own_event = || interned.event.clone().unwrap_or_default();
        let share = if is_finished && !is_pinned {
            None
        } else if fan_out.is_some() {
            Some((ShareKind::Parents, own_event()))
        } else if run.is_some() {
            Some((ShareKind::Runs, own_event()))
        } else if let Some(step) = self.step_id(number) {
            (self.event_of(step.run)).map(|workflow| (ShareKind::Steps, Arc::clone(workflow)))
        } else {
            (self.child_id(number)).map(|_| (ShareKind::Steps, own_event()))
        };
        let outputs = run.into_iter().flat_map(|_| self.step_outputs(number));
        let values = outputs.filter_map(|(_, output)| output.value.as_ref());
        let values: u64 = values
            .chain(self.stored_value(number))
            .map(value_bytes)
            .sum();
        let awaited = awaited_bytes(&interned.spec, &interned.rules);
        Some(Footprint {
            own_bytes: job_bytes(job, &interned.spec, &interned.rules)
                + own_params
                + options
                + values
                + fan_out.map_or(0, |it| it.bytes)
                + run.unwrap_or(0),
            is_run: run.is_some(),
            is_pinned,
            share,
            shared: [
                Some((SharedRow::Spec(job.spec), interned.bytes)),
                shared_params,
            ],
            lane: [
                (!is_finished).then(|| (self.lane_row(number, job), LANE_BYTES)),
                (!is_finished && awaited > 0).then_some((SharedRow::Spec(job.spec), awaited)),
            ],
            is_finished,
            owner: self
                .tables
                .job_origins
                .get(&number)
                .and_then(|it| it.owner.clone()),
        })
    }
}
