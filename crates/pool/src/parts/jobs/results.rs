//! Keeps the jobs among an event's last results, and their steps, as long as failures (S212).

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::command::Executor;
use crate::model::event_results::ResultJobs;
use crate::model::job::{JobNumber, State};
use crate::parts::jobs::Jobs;

impl Jobs {
    pub(crate) fn result_jobs(&self, event: &str) -> Option<&ResultJobs> {
        self.tables.result_jobs.find(event)
    }

    pub(super) fn references_to(&self, number: JobNumber) -> u32 {
        self.tables.kept.get(&number).copied().unwrap_or(0)
    }

    /// Call once for each job of an event, when it has ended.
    pub(crate) fn update_kept_jobs(
        &mut self,
        number: JobNumber,
        event: &Arc<str>,
        is_result: bool,
    ) {
        if is_result {
            self.add_result(event, number);
        } else {
            self.release_steps(number);
        }
        // Nobody may be watching `exec --event`. This reference lasts until the job is evicted.
        let job = self.get(number);
        if job.is_some_and(|job| {
            self.interned(job).spec.executor == Executor::Caller
                && self.is_open_failure(number, job)
        }) {
            self.keep(number);
        }
    }

    fn add_result(&mut self, event: &Arc<str>, number: JobNumber) {
        let state = self.get(number).map(|job| &job.state);
        let has_succeeded = matches!(state, Some(State::Ended(end)) if end.result == Ok(0));
        let table = &mut self.tables.result_jobs;
        if table.get(event).is_none() {
            table.insert(Arc::clone(event), ResultJobs::default());
        }
        let displaced = table.change(event, |jobs| jobs.push(number, has_succeeded));
        self.set_references(
            number,
            self.references_to(number) + 1 + u32::from(has_succeeded),
        );
        for job in displaced.into_iter().flatten().flatten() {
            self.release_reference(job);
        }
    }

    pub(crate) fn forget_results(&mut self, event: &str) {
        let jobs = self.tables.result_jobs.remove(&event.into());
        for job in jobs.iter().flat_map(ResultJobs::iter) {
            self.release_reference(job);
        }
    }

    pub(super) fn keep(&mut self, number: JobNumber) {
        self.set_references(number, self.references_to(number) + 1);
    }

    pub(super) fn release_reference(&mut self, number: JobNumber) {
        // An evicted job has no references left.
        let Some(left) = self.references_to(number).checked_sub(1) else {
            return;
        };
        self.set_references(number, left);
        if left == 0 {
            self.release_steps(number);
        }
    }

    /// The jobs to which a run refers while it is unfinished or kept. Its other steps are kept anyway.
    pub(super) fn succeeded_steps(&self, run: JobNumber) -> Vec<JobNumber> {
        let steps = self.run(run).into_iter().flat_map(|run| &run.steps);
        let succeeded = steps.filter(|step| step.has_succeeded());
        Vec::from_iter(succeeded.filter_map(|step| Some(step.job.as_ref()?.number)))
    }

    pub(super) fn release_steps(&mut self, run: JobNumber) {
        for job in self.succeeded_steps(run) {
            self.release_reference(job);
        }
    }

    /// Moves a finished job to the tier that follows from its new count.
    fn set_references(&mut self, number: JobNumber, count: u32) {
        let Some(job) = self.get(number) else {
            return;
        };
        let changes_tier = (count == 0) != (self.references_to(number) == 0)
            && matches!(job.state, State::Ended(_));
        let class = changes_tier.then(|| self.retention_class(number, job));
        match count {
            0 => drop(self.tables.kept.remove(&number)),
            _ => self.tables.kept.insert(number, count),
        }
        if let Some(from) = class {
            self.reclassify_finished(number, from);
        }
    }

    pub(super) fn check_references_to_jobs(&self) -> Result<(), String> {
        let results = self.tables.result_jobs.iter().flat_map(|(_, it)| it.iter());
        let runs = self.tables.runs.iter().map(|(run, _)| *run);
        let steps = runs
            .filter(|run| self.is_unfinished(*run) || self.references_to(*run) > 0)
            .flat_map(|run| self.succeeded_steps(run));
        let mut expected = BTreeMap::from_iter(self.tables.kept.iter().map(|(job, _)| (*job, 0)));
        let outputs = self
            .tables
            .step_outputs
            .iter()
            .filter_map(|(_, it)| it.parent);
        let children = self
            .tables
            .children
            .iter()
            .filter_map(|(_, it)| it.kept_job());
        let all = results.chain(steps).chain(outputs).chain(children);
        for job in all.filter(|job| self.get(*job).is_some()) {
            *expected.entry(job).or_default() += 1;
        }
        let is_right = |(number, count): (JobNumber, u32)| {
            self.get(number).is_some_and(|job| {
                let is_permit = self.interned(job).spec.executor == Executor::Caller;
                (count..=count + u32::from(is_permit)).contains(&self.references_to(number))
            })
        };
        (expected.into_iter().all(is_right).then_some(()))
            .ok_or_else(|| "the kept jobs do not match the results and runs".into())
    }
}
