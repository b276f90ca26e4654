//! Stores the values of jobs, and what each step of a run has produced for the later ones (S239, S245).

use alloc::vec::Vec;

use crate::model::job::{JobNumber, State};
use crate::model::value::JobValue;
use crate::model::workflow::{StepId, StepOutput};
use crate::parts::jobs::Jobs;

impl Jobs {
    /// Also that of a parent that has not succeeded, which its rerun takes over.
    pub(super) fn stored_value(&self, job: JobNumber) -> Option<&JobValue> {
        let is_used = self.tables.values.len() > 0;
        is_used.then(|| self.tables.values.get(&job))?
    }

    /// `None` unless the job has succeeded with a value.
    pub(crate) fn value(&self, job: JobNumber) -> Option<&JobValue> {
        let value = self.stored_value(job)?;
        matches!(&self.get(job)?.state, State::Ended(end) if end.result == Ok(0)).then_some(value)
    }

    pub(crate) fn set_value(&mut self, job: JobNumber, value: JobValue) {
        self.resize(job, |jobs| jobs.tables.values.insert(job, value));
    }

    pub(crate) fn step_output(&self, id: StepId) -> Option<&StepOutput> {
        self.tables.step_outputs.get(&id)
    }

    pub(super) fn step_outputs(
        &self,
        run: JobNumber,
    ) -> impl Iterator<Item = (StepId, &StepOutput)> {
        let all = StepId::new(run, 0)..=StepId::new(run, u16::MAX.into());
        (self.tables.step_outputs.range(all)).map(|(id, output)| (*id, output))
    }

    /// The jobs of a run's steps that have ended with children.
    pub(crate) fn parents_among_steps(&self, run: JobNumber) -> Vec<JobNumber> {
        Vec::from_iter(
            self.step_outputs(run)
                .filter_map(|(_, output)| output.parent),
        )
    }

    /// Whether no step of a run has lost its children to eviction.
    pub(crate) fn has_children_of_steps(&self, run: JobNumber) -> bool {
        (self.parents_among_steps(run).iter()).all(|job| self.get(*job).is_some())
    }

    /// Changes the output of an unfinished run's step. The run holds the job that has the step's children.
    pub(super) fn set_step_output(&mut self, id: StepId, output: StepOutput) {
        let is_empty = output == StepOutput::default();
        // The copy of a dry run may lack the run.
        if (is_empty && self.step_output(id).is_none()) || self.run(id.run).is_none() {
            return;
        }
        if let Some(earlier) = self.step_output(id).and_then(|it| it.parent) {
            self.set_pinned(earlier, false);
            self.release_reference(earlier);
        }
        if let Some(parent) = output.parent {
            self.keep(parent);
            self.set_pinned(parent, true);
        }
        self.resize(id.run, |jobs| {
            if is_empty {
                jobs.tables.step_outputs.remove(&id);
            } else {
                jobs.tables.step_outputs.insert(id, output);
            }
        });
    }

    /// Removes the rows of a job whose size was already subtracted.
    pub(super) fn remove_values(&mut self, job: JobNumber) {
        if self.stored_value(job).is_some() {
            self.tables.values.remove(&job);
        }
        if self.run(job).is_none() {
            return;
        }
        for parent in self.parents_among_steps(job) {
            self.release_reference(parent);
        }
        for id in Vec::from_iter(self.step_outputs(job).map(|(id, _)| id)) {
            self.tables.step_outputs.remove(&id);
        }
    }
}
