//! Each step of a run becomes one job, after its predecessors have succeeded (S207, S210).

use std::collections::{BTreeMap, BTreeSet};

use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::JobStatus;

use super::readings::Step;
use crate::commands::workflows::{AFTER, STEP, WORKFLOW};

#[derive(Debug, Default)]
pub(super) struct Workflows {
    /// The job of each run and node.
    jobs: BTreeMap<(JobNumber, u16), JobNumber>,
    /// The nodes that have succeeded in each run, or in those that it reruns.
    succeeded: BTreeMap<JobNumber, BTreeSet<u16>>,
    successes: u64,
}

impl Workflows {
    pub(super) fn add(&mut self, step: &Step, state: &ClusterState) -> Result<(), String> {
        for moved in &step.applied.moves {
            let job = state.job(&moved.job);
            let job =
                job.filter(|view| matches!(view.spec.event.as_deref(), Some(STEP | WORKFLOW)));
            let Some(number) = job.map(|view| view.number) else {
                continue;
            };
            let has_succeeded = moved.status == JobStatus::Complete { code: 0 };
            if let Some(id) = state.step_id(number) {
                let done = self.succeeded.entry(id.run).or_default();
                let is_in_order = AFTER[id.position()].iter().all(|node| done.contains(node));
                let first = *self.jobs.entry((id.run, id.node)).or_insert(number);
                if first != number || done.contains(&id.node) || !is_in_order {
                    return Err(format!("the step {} runs twice or too early", moved.job));
                }
                done.extend(has_succeeded.then_some(id.node));
            } else if state.workflow_run(number).is_some() {
                let original = find_attribute!(state.job_attributes(number), RetryOf);
                let inherited = original.and_then(|link| self.succeeded.get(&link.number).cloned());
                let done = (self.succeeded.entry(number)).or_insert(inherited.unwrap_or_default());
                if moved.status.is_final() && has_succeeded != (done.len() == AFTER.len()) {
                    return Err(format!(
                        "the result of {} differs from its steps'",
                        moved.job
                    ));
                }
                self.successes += u64::from(has_succeeded);
            }
        }
        Ok(())
    }

    /// The violation at the end of a run, when a leader has had time to submit every step.
    pub(super) fn check(state: &ClusterState) -> Option<String> {
        let step = state.due_steps().next()?;
        Some(format!("no leader submitted {step:?}"))
    }

    pub(super) fn successes(&self) -> u64 {
        self.successes
    }
}
