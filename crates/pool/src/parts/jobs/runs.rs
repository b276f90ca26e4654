//! Stores the steps of each run, and indexes the runs that have one to submit (S207–S210).

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::collections::sorted::SortedSet;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{JobNumber, State};
use crate::model::time::Instant;
use crate::model::workflow::{Always, Graph, Run, Step, StepEnd, StepId, StepOutput, StepState};
use crate::parts::jobs::Jobs;

/// A clean-up may take as long as the run's time limit, or this long. It includes the wait for the stopped steps,
/// which a lost worker stretches to a whole lease.
const CLEAN_UP_S_MIN: u64 = 600;

/// Why a step is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StepNeed {
    /// A pause has delayed its job, which needs no further room.
    Admission,
    /// It has no job yet.
    Submission,
}

impl StepNeed {
    pub(crate) const ALL: [Self; 2] = [Self::Admission, Self::Submission];
}

/// A run with due steps. Its event comes first, so that those of a paused or full one can be skipped.
type DueRun = (Arc<str>, StepNeed, Reverse<i8>, JobNumber);

#[derive(Debug, Default)]
pub(super) struct RunIndex {
    due: SortedSet<DueRun>,
    /// The runs that the engine has yet to look at. Empty between commands.
    changed: Vec<JobNumber>,
}

impl Jobs {
    /// `None` unless the job is a run.
    pub(crate) fn run(&self, number: JobNumber) -> Option<&Run> {
        let is_used = self.tables.runs.len() > 0;
        is_used.then(|| self.tables.runs.get(&number))?
    }

    pub(crate) fn graph(&self, run: JobNumber) -> Option<&Graph> {
        find_attribute!(self.attributes(run), Graph).map(|graph| &**graph)
    }

    /// The ID that stays the same through the reruns of a run. One of format 7 has none stored.
    pub(crate) fn first_run(&self, run: JobNumber) -> Option<&Arc<str>> {
        find_attribute!(self.attributes(run), FirstRun).or_else(|| Some(&self.get(run)?.id))
    }

    pub(crate) fn always_steps(&self, run: JobNumber) -> Always<'_> {
        // An order to stop clears the deadline, and only a clean-up sets another.
        let attempt = self.get(run).and_then(|job| job.current());
        Always {
            nodes: find_attribute!(self.attributes(run), Always).map_or(&[], |nodes| nodes),
            is_cleaning_up: attempt.is_some_and(|it| it.stop.is_some() && it.deadline.is_some()),
        }
    }

    /// Gives a run that its time limit has just stopped a deadline for its `always` steps, if it has any (S250).
    pub(crate) fn begin_clean_up(&mut self, run: JobNumber, now: Instant) {
        if self.always_steps(run).nodes.is_empty() {
            return;
        }
        let time_s = self
            .get(run)
            .and_then(|job| self.interned(job).rules.time_s);
        let clean_up_s = time_s.map_or(0, u64::from).max(CLEAN_UP_S_MIN);
        self.transition(run, |job| {
            if let State::Active(attempt) = &mut job.state {
                attempt.deadline = Some(now.plus_s(clean_up_s));
            }
        });
    }

    /// `None` unless the job is a step of a run.
    pub(crate) fn step_id(&self, job: JobNumber) -> Option<StepId> {
        find_attribute!(self.attributes(job), Step).copied()
    }

    pub(crate) fn step(&self, id: StepId) -> Option<&Step> {
        self.run(id.run)?.steps.get(id.position())
    }

    /// The steps that need a submission. A run has none unless it is active, and either was not told to stop or cleans up.
    pub(crate) fn due_steps(&self, number: JobNumber) -> impl Iterator<Item = StepId> {
        let state = self.get(number).map(|job| &job.state);
        let always = self.always_steps(number);
        let continues = always.is_cleaning_up
            || matches!(state, Some(State::Active(attempt)) if attempt.stop.is_none());
        let found = self.run(number).zip(self.graph(number));
        found
            .filter(|_| continues)
            .into_iter()
            .flat_map(move |(run, graph)| {
                let due = (0..run.steps.len()).filter(move |node| run.is_due(graph, always, *node));
                due.map(move |node| StepId::new(number, node))
            })
    }

    fn due_steps_with(&self, run: JobNumber, need: StepNeed) -> impl Iterator<Item = StepId> {
        let has_job = |id| self.step(id).is_some_and(|step| step.job.is_some());
        (self.due_steps(run)).filter(move |id| has_job(*id) == (need == StepNeed::Admission))
    }

    /// The events that have a run with a due step.
    pub(crate) fn events_with_due_steps(&self) -> impl Iterator<Item = &Arc<str>> {
        let next = |event: &&Arc<str>| {
            let last = JobNumber(u64::MAX);
            let after = (
                Arc::clone(event),
                StepNeed::Submission,
                Reverse(i8::MIN),
                last,
            );
            Some(&self.runs.due.range(after..).next()?.0)
        };
        core::iter::successors(self.runs.due.first().map(|run| &run.0), next)
    }

    /// The due steps of one event's runs with their priority, by that priority and then oldest first.
    pub(crate) fn due_steps_of_event<'a>(
        &'a self,
        event: &'a Arc<str>,
        need: StepNeed,
    ) -> impl Iterator<Item = (i8, StepId)> {
        let first = (Arc::clone(event), need, Reverse(i8::MAX), JobNumber(0));
        let runs = self.runs.due.range(first..);
        let runs = runs.take_while(move |run| run.0 == *event && run.1 == need);
        runs.flat_map(move |(_, _, Reverse(priority), run)| {
            self.due_steps_with(*run, need).map(|id| (*priority, id))
        })
    }

    /// The job, and if it is a run the jobs of its steps that have not ended.
    pub(crate) fn with_unfinished_steps(
        &self,
        number: JobNumber,
    ) -> impl Iterator<Item = JobNumber> {
        let steps = self.run(number).into_iter().flat_map(Run::unfinished_jobs);
        core::iter::once(number).chain(steps)
    }

    /// Whether a job waits for its first attempt. A run is active at once, so its steps decide.
    pub(crate) fn is_yet_to_begin(&self, number: JobNumber) -> bool {
        let is_untouched = |number| {
            let job = self.get(number).filter(|_| self.is_waiting(number));
            job.is_some_and(|job| job.retries == 0 && !job.has_run())
        };
        match self.run(number).zip(self.get(number)) {
            Some((run, job)) if job.current().is_some_and(|it| it.stop.is_none()) => {
                job.retries == 0
                    && run.steps.iter().all(|step| step.end().is_none())
                    && run.unfinished_jobs().all(is_untouched)
            }
            _ => is_untouched(number),
        }
    }

    pub(crate) fn has_changed_runs(&self) -> bool {
        !self.runs.changed.is_empty()
    }

    /// A run that has begun, was told to stop, or has a step in a new state. This also indexes it.
    pub(crate) fn next_changed_run(&mut self) -> Option<JobNumber> {
        let number = self.runs.changed.pop()?;
        for need in StepNeed::ALL {
            if let Some((key, is_due)) = self.due_entry(number, need) {
                self.runs.due.toggle(key, is_due);
            }
        }
        Some(number)
    }

    /// A run's priority changes only while it waits, when it has no entry.
    fn due_entry(&self, run: JobNumber, need: StepNeed) -> Option<(DueRun, bool)> {
        let (event, priority) = (Arc::clone(self.event_of(run)?), self.get(run)?.priority);
        let is_due = self.due_steps_with(run, need).next().is_some();
        Some(((event, need, Reverse(priority), run), is_due))
    }

    pub(super) fn mark_run_changed(&mut self, number: JobNumber) {
        if self.run(number).is_some() {
            self.runs.changed.push(number);
        }
    }

    /// Creates the record of a new run, and enters the job of a step or child in its own.
    pub(super) fn record_new_job(&mut self, number: JobNumber, attributes: &[Attribute]) {
        if let Some(graph) = find_attribute!(attributes, Graph) {
            self.tables.runs.insert(number, Run::new(graph));
        } else if let Some(id) = find_attribute!(attributes, Step) {
            let link = self.link_to(number);
            self.change_step(*id, |step| {
                (step.state, step.job) = (StepState::Submitted, link);
            });
            self.set_step_output(*id, StepOutput::default());
        }
        if let Some(id) = find_attribute!(attributes, Child) {
            self.record_job_of_child(*id, number);
        }
    }

    pub(super) fn record_end_of_step(&mut self, job: JobNumber) {
        if let Some(id) = self.step_id(job)
            && let Some(State::Ended(end)) = self.get(job).map(|job| &job.state)
        {
            self.set_step_state(id, StepState::Ended(StepEnd::of_job(end)));
            if self.step(id).is_some_and(Step::has_succeeded) {
                self.keep(job);
            }
            let (value, parent) = (self.value(job).cloned(), self.own_fan_out(job).map(|_| job));
            self.set_step_output(id, StepOutput { value, parent });
        }
    }

    pub(super) fn record_end_of_run(&mut self, job: JobNumber) {
        if self.run(job).is_some() {
            for parent in self.parents_among_steps(job) {
                self.set_pinned(parent, false);
            }
        }
    }

    pub(crate) fn set_step_state(&mut self, id: StepId, state: StepState) {
        self.change_step(id, |step| step.state = state);
    }

    /// The copy of a dry run may lack the run.
    fn change_step(&mut self, id: StepId, change: impl FnOnce(&mut Step)) {
        let steps = |run: &mut Run| run.steps.get_mut(id.position()).map(change);
        self.tables.runs.change(&id.run, steps);
        self.mark_run_changed(id.run);
    }

    /// Changes a run's record in a way that may change its size.
    fn resize_run(&mut self, number: JobNumber, change: impl FnOnce(&mut Run)) {
        self.uncount_and_unlist(number);
        self.tables.runs.change(&number, change);
        self.count_and_list(number);
        self.mark_run_changed(number);
    }

    pub(crate) fn set_step_targets(&mut self, number: JobNumber, targets: Vec<Vec<Box<str>>>) {
        if targets.iter().all(Vec::is_empty) {
            return;
        }
        self.resize_run(number, |run| {
            for (step, targets) in run.steps.iter_mut().zip(targets) {
                step.targets = targets;
            }
        });
    }

    /// Lets a run's new attempt repeat the steps that did not succeed.
    pub(super) fn begin_attempt_of_run(&mut self, number: JobNumber) {
        let needs_reset = |step: &Step| step.state != StepState::Pending && !step.has_succeeded();
        if !(self.run(number)).is_some_and(|run| run.steps.iter().any(needs_reset)) {
            return self.mark_run_changed(number);
        }
        self.link_failed_steps(number, number);
        self.resize_run(number, |run| {
            for step in run.steps.iter_mut().filter(|step| !step.has_succeeded()) {
                (step.state, step.job) = (StepState::Pending, None);
            }
        });
        self.reset_outdated_steps(number);
    }

    /// The steps that ran after a failure, and those after them (S244).
    fn outdated_steps(&self, number: JobNumber) -> Vec<usize> {
        let always = self.always_steps(number);
        let found = self.run(number).zip(self.graph(number));
        let found = found.filter(|_| !always.nodes.is_empty());
        found.map_or_default(|(run, graph)| run.outdated_steps(graph, always))
    }

    /// Whether a repeat of its run would run this step again even after its success.
    pub(crate) fn is_outdated_step(&self, id: StepId) -> bool {
        self.outdated_steps(id.run).contains(&id.position())
    }

    /// Lets a run repeat its outdated steps from their beginning.
    fn reset_outdated_steps(&mut self, number: JobNumber) {
        for node in self.outdated_steps(number) {
            let id = StepId::new(number, node);
            if let Some(job) = self
                .step(id)
                .and_then(|step| Some(step.job.as_ref()?.number))
            {
                self.release_reference(job);
            }
            self.change_step(id, |step| {
                (step.state, step.job) = (StepState::Pending, None);
            });
            self.set_step_output(id, StepOutput::default());
        }
    }

    /// Gives a rerun the successes, outputs and targets of the original's steps that have the same ID and event.
    pub(crate) fn inherit_steps(&mut self, original: JobNumber, rerun: JobNumber) {
        let spec = |number| Some(Arc::clone(self.spec(self.get(number)?.spec)?));
        let (Some(old), Some(old_spec), Some(spec)) =
            (self.run(original).cloned(), spec(original), spec(rerun))
        else {
            return;
        };
        let new_position = |old_position: usize| {
            let old = old_spec.nodes.get(old_position)?;
            (spec.nodes.iter()).position(|it| it.id == old.id && it.event == old.event)
        };
        self.link_failed_steps(original, rerun);
        self.resize_run(rerun, |run| {
            for (position, old) in old.steps.into_iter().enumerate() {
                match new_position(position).and_then(|at| run.steps.get_mut(at)) {
                    Some(step) if old.has_succeeded() => *step = old,
                    Some(step) if step.targets.is_empty() => step.targets = old.targets,
                    _ => {}
                }
            }
        });
        for job in self.succeeded_steps(rerun) {
            self.keep(job);
        }
        let outputs = self.step_outputs(original);
        let outputs =
            outputs.filter_map(|(id, it)| Some((new_position(id.position())?, it.clone())));
        for (node, output) in Vec::from_iter(outputs) {
            self.set_step_output(StepId::new(rerun, node), output);
        }
        self.reset_outdated_steps(rerun);
        if let Some(id) = self.first_run(original).cloned() {
            self.replace_attribute(rerun, &Attribute::FirstRun(id));
        }
    }

    /// Marks the steps that did not succeed as rerun, so that they leave the lists of open failures.
    fn link_failed_steps(&mut self, run: JobNumber, rerun: JobNumber) {
        let steps = self.run(run).into_iter().flat_map(|run| &run.steps);
        let failed = steps.filter(|step| !step.has_succeeded());
        let jobs = failed.filter_map(|step| Some(step.job.as_ref()?.number));
        for job in Vec::from_iter(jobs.filter(|job| self.get(*job).is_some())) {
            if let Some(link) = self.link_to(rerun) {
                self.add_attribute(job, Attribute::RetriedAs(link));
            }
        }
    }

    pub(super) fn derive_runs(&self) -> RunIndex {
        let mut index = RunIndex::default();
        let entries = self
            .tables
            .runs
            .iter()
            .flat_map(|(run, _)| StepNeed::ALL.map(|need| self.due_entry(*run, need)))
            .flatten();
        (index.due).extend(entries.filter_map(|(key, is_due)| is_due.then_some(key)));
        index
    }

    pub(super) fn check_runs(&self) -> Result<(), String> {
        if self.has_changed_runs() || self.runs.due != self.derive_runs().due {
            return Err("the due steps do not match their index".into());
        }
        for (number, run) in self.tables.runs.iter() {
            let is_active = self.get(*number).is_some_and(|job| job.current().is_some());
            let has_jobs = run.unfinished_jobs().next().is_some();
            if is_active != (has_jobs || self.due_steps(*number).next().is_some()) {
                return Err("a run is not active exactly while it has steps to run".into());
            }
            if !run.unfinished_jobs().all(|job| self.is_unfinished(job)) {
                return Err("a run waits for a job that has ended".into());
            }
        }
        Ok(())
    }
}
