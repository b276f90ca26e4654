//! Submits the children that are due and have room (S241).
//!
//! A child's job is submitted in the same command that enters it in its record, so none is lost or doubled.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::ApplyContext;
use crate::engine::resolver::{ChildSearch, ChildSubmission};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::children::{CHILDREN_EVICTED, CHILDREN_PER_COMMAND_MAX, ChildEnd};
use crate::model::command::{CODE_NOT_BEGUN, JobRequest};
use crate::model::job::JobNumber;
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
        let parent = self.jobs.fan_out(child.id.fan_out).map(|it| it.parent);
        let of_event = self.definitions.event_attributes(&record.request.event);
        let is_run = find_attribute!(of_event, Graph).is_some();
        let mut sender = match parent.filter(|_| is_run) {
            Some(parent) => self
                .authorize_child_run(parent, &request, &attributes)
                .map_err(code)?,
            None => Sender::default(),
        };
        sender.owner = parent.and_then(|parent| self.jobs.owner(parent)).cloned();
        // Nobody repeats this submission, so it needs no fingerprint.
        let number = self.create_job(&Submission::new(&request, &attributes), 0, sender, context);
        let number = number.map_err(code)?;
        if let Some(earlier) = record.job.filter(|_| self.jobs.is_unfinished(number)) {
            self.jobs.inherit_steps(earlier, number);
        }
        Ok(())
    }

    /// The steps of a child that is a run must be allowed to a key of its parent too, which gives them their targets
    /// (S211, S246).
    fn authorize_child_run(
        &self,
        parent: JobNumber,
        request: &JobRequest,
        attributes: &[Attribute],
    ) -> Result<Sender, Refusal> {
        let authorizer = self.authorizer();
        let keys = if self.features().has_successor_keys() {
            let keys = authorizer.keys_of_parent(parent);
            keys.map(|keys| Vec::from_iter(keys.into_iter().map(|key| &key.id)))
        } else {
            find_attribute!(attributes, SubmittedBy).map(|id| Vec::from([id]))
        };
        let Some(keys) = keys else {
            return Ok(Sender::default());
        };
        let mut first_refusal = None;
        for key in keys {
            let with_key = [attributes, &[Attribute::Key(Arc::clone(key))]].concat();
            match authorizer.authorize_sender(&Submission::new(request, &with_key)) {
                Ok(allowed) => {
                    return Ok(Sender {
                        step_targets: allowed.step_targets,
                        ..Sender::default()
                    });
                }
                Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
            }
        }
        Err(first_refusal.unwrap_or_else(Refusal::revoked_sender))
    }
}
