//! Authorizes the steps of a run at its submission, because no key sends them (S211).

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Authorizer;
use crate::engine::resolver::PendingSpecs;
use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::command::{JobRequest, Parent};
use crate::model::definitions::Node;
use crate::model::limits::InvalidField;
use crate::model::submission::Submission;

/// The targets of one step, if its key restricts them.
pub(super) type Targets = Vec<Box<str>>;

impl Authorizer<'_> {
    /// If the submission creates a run, checks each step as if the key had submitted it, and returns their targets.
    pub(super) fn authorize_steps(
        self,
        key: &ApiKey,
        submission: &Submission<'_>,
        pending: Option<&PendingSpecs>,
    ) -> Result<Vec<Targets>, InvalidField> {
        let request = submission.request;
        let may_create_run = || {
            (request.event.is_some() || request.parent.is_some())
                && (self.gates.jobs.holder_of_id(&request.id, self.gates.header)).is_none()
        };
        // A submission that cannot be resolved fails by itself.
        if self.access.is_limited(key)
            && may_create_run()
            && let Ok(definition) = self.resolver.definition_of(request, pending)
            && definition.graph.is_some()
            && let Ok(spec) = self.resolver.resolve_spec(submission, &definition)
        {
            let spec = Arc::new(spec);
            let run = PendingSpecs::from([(request.id.clone(), Arc::clone(&spec))]);
            let priority = definition.priority(request);
            let steps = spec.nodes.iter().enumerate().map(|(at, node)| {
                self.authorize_step(key, submission, (node, priority), &run)
                    .map_err(|error| error.under(&format!("nodes[{at}]")))
            });
            return steps.collect();
        }
        Ok(Vec::new())
    }

    fn authorize_step(
        self,
        key: &ApiKey,
        run: &Submission<'_>,
        (node, priority): (&Node, i8),
        pending: &PendingSpecs,
    ) -> Result<Targets, InvalidField> {
        let mut request = JobRequest {
            parent: Some(Parent {
                job: run.request.id.clone(),
                node: node.id.clone(),
            }),
            priority: Some(priority),
            ..JobRequest::default()
        };
        let mut attributes = Vec::from_iter(run.options.tenant.clone().map(Attribute::Tenant));
        let has_targets = (self.access.restrictions(key)).is_some_and(|it| it.targets.is_some());
        let Ok(definition) = self.resolver.definition_of(&request, Some(pending)) else {
            // The event may be created or enabled before the step is due, and would then escape these checks.
            let event = node.event.clone().unwrap_or_default();
            if has_targets || (key.is_bound() && !key.events.contains(&event)) {
                let given = format!("event \"{event}\", which is missing or disabled");
                return Err(InvalidField::new(
                    "event",
                    given,
                    "an event that the key may submit",
                ));
            }
            return Ok(Vec::new());
        };
        self.restrict_request(key, &mut request, &mut attributes, Some(pending));
        let step = Submission::new(&request, &attributes);
        self.authorize_request(key, &step, Some(pending))?;
        self.authorize_isolation(key, &step, Some(pending))?;
        let targets = has_targets.then(|| definition.targets(&request).to_vec());
        Ok(targets.unwrap_or_default())
    }
}
