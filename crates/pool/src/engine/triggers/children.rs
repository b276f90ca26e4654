//! Submits the children that are due and have room (S241).
//!
//! A child's job is submitted in the same command that enters it in its record, so none is lost or doubled.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::ApplyContext;
use crate::engine::resolver::{ChildSearch, ChildSubmission};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::children::{CHILDREN_EVICTED, CHILDREN_PER_COMMAND_MAX, ChildEnd};
use crate::model::command::CODE_NOT_BEGUN;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::submission::Submission;

impl ClusterState {
    pub(in crate::engine) fn submit_children(
        &mut self,
        event: &Arc<str>,
        count: u32,
        context: &mut ApplyContext,
    ) -> Outcome {
        let (mut search, now) = (ChildSearch::default(), self.now());
        for _ in 0..count.min(CHILDREN_PER_COMMAND_MAX) {
            let Some(child) = self.resolver().next_child(event, now, &mut search) else {
                break;
            };
            let id = child.id;
            // The children's specs may differ.
            context.spec = None;
            if let Err(error) = self.submit_child(child, context) {
                (self.jobs).end_child(id, ChildEnd::failure(now, Ok(CODE_NOT_BEGUN), error));
            }
        }
        Outcome::Done
    }

    /// The error is a code, because a message may differ between the nodes' versions.
    fn submit_child(
        &mut self,
        child: ChildSubmission,
        context: &mut ApplyContext,
    ) -> Result<(), &'static str> {
        let (request, mut attributes) = (child.request, child.attributes);
        let code = |refusal: Refusal| refusal.code();
        self.check_unused_id(&request.id).map_err(code)?;
        let record = self.jobs.child(child.id).cloned().unwrap_or_default();
        if let Some(earlier) = record.kept_job() {
            let (id, _) = self.jobs.own_fan_out(earlier).ok_or(CHILDREN_EVICTED)?;
            attributes.push(Attribute::FanOut(id));
        }
        let mut sender = Sender::default();
        // The steps of a child that is a run must be allowed to the key too (S211).
        let of_event = self.definitions.event_attributes(&record.request.event);
        let is_run = find_attribute!(of_event, Graph).is_some();
        if let Some(key) = find_attribute!(attributes, SubmittedBy).filter(|_| is_run) {
            let with_key = [&attributes[..], &[Attribute::Key(Arc::clone(key))]].concat();
            let allowed = self
                .authorizer()
                .authorize_sender(&Submission::new(&request, &with_key));
            sender.step_targets = allowed.map_err(code)?.step_targets;
        }
        let parent = self.jobs.fan_out(child.id.fan_out).map(|it| it.parent);
        sender.owner = parent.and_then(|parent| self.jobs.owner(parent)).cloned();
        // Nobody repeats this submission, so it needs no fingerprint.
        let number = self.create_job(&Submission::new(&request, &attributes), 0, sender, context);
        let number = number.map_err(code)?;
        if let Some(earlier) = record.job.filter(|_| self.jobs.is_unfinished(number)) {
            self.jobs.inherit_steps(earlier, number);
        }
        Ok(())
    }
}
