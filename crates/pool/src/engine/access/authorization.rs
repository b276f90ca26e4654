//! Decides which submissions, takes and charges an API key may send (S58, S59).
//!
//! The HTTP server checks submissions before it proposes. They are checked again when they are applied,
//! because a concurrent command may have taken the id.

use super::Authorizer;
use super::steps::Targets;
use crate::engine::resolver::PendingSpecs;
use crate::model::access::{ApiKey, Role};
use crate::model::attribute::find_attribute;
use crate::model::limits::{InvalidField, Limit};
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::parts::access::leaves_limits;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// What a new job takes from the key that sent its submission.
#[derive(Default)]
pub(crate) struct Sender {
    pub(crate) owner: Option<Arc<str>>,
    /// Empty unless the job is a run and the key is limited.
    pub(crate) step_targets: Vec<Targets>,
    /// The key's ID if it is bound or restricted, because that also limits the job's children (S246).
    pub(crate) limited_key: Option<Arc<str>>,
}

impl Sender {
    /// For a job that the cluster submits, without a key.
    pub(crate) fn for_owner(owner: Option<Arc<str>>) -> Sender {
        Sender {
            owner,
            ..Sender::default()
        }
    }
}

impl Authorizer<'_> {
    /// Checks that a submitter key may make these submissions, in order.
    pub(crate) fn authorize_submissions(
        self,
        key: &ApiKey,
        submissions: &[(usize, Submission<'_>)],
    ) -> Result<(), (usize, InvalidField)> {
        let has_children = submissions
            .iter()
            .any(|(_, it)| it.request.parent.is_some());
        let mut pending = PendingSpecs::new();
        for (position, submission) in submissions {
            self.authorize_request(key, submission, Some(&pending))
                .and_then(|()| self.authorize_isolation(key, submission, Some(&pending)))
                .and_then(|()| self.authorize_lease(key, submission.request))
                .and_then(|()| self.authorize_steps(key, submission, Some(&pending)))
                .map_err(|field| (*position, field))?;
            if has_children {
                self.resolver.add_pending(submission, &mut pending);
            }
        }
        Ok(())
    }

    pub(super) fn authorize_request(
        self,
        key: &ApiKey,
        submission: &Submission<'_>,
        pending: Option<&PendingSpecs>,
    ) -> Result<(), InvalidField> {
        if key.role == Role::Admin {
            return Ok(());
        }
        let Submission {
            request, options, ..
        } = submission;
        key.authorize_limits(&request.limits)?;
        if options.drops_inherited_rates && !key.limits {
            let allowed = "true, because the key lacks the `limits` right";
            return Err(InvalidField::new("inherit_rates", false, allowed));
        }
        if key.is_bound()
            && !key.limits
            && request.targets.as_ref().is_some_and(|it| !it.is_empty())
            && self
                .access
                .restrictions(key)
                .is_none_or(|it| it.targets.is_none())
        {
            let allowed = "none, because the key is bound and lacks the `limits` right";
            return Err(InvalidField::new("targets", "targets", allowed));
        }
        // A repeated submission creates nothing, and must succeed even if the event has changed since.
        if self.is_own_job(key, "id", &request.id)? {
            return Ok(());
        }
        self.authorize_id(key, &request.id)?;
        if let Some(parent) = &request.parent {
            self.is_own_job(key, "workflow.job", &parent.job)?;
        }
        // The submission itself fails with the same error.
        let Ok(definition) = self.resolver.definition_of(request, pending) else {
            return Ok(());
        };
        let Some(event) = definition.event else {
            let is_covered = !key.is_bound()
                || definition.node.is_some()
                || request.limits.iter().any(|limit| key.has_key_of(limit));
            let allowed = "a quota, event or capacity key that the key is bound to";
            return is_covered
                .then_some(())
                .ok_or_else(|| InvalidField::new("event", "no event", allowed));
        };
        let deny = |allowed| {
            Err(InvalidField::new(
                "event",
                format!("event \"{}\"", event.id),
                allowed,
            ))
        };
        let own_node = definition
            .node
            .filter(|node| node.event.as_ref() == Some(&event.id));
        // A node has its own pool and limits, so it would take any event out of that event's pool.
        if !key.limits && definition.node.is_some() && own_node.is_none() {
            return deny("the workflow node's own event, unless the key has the `limits` right");
        }
        // The submission's own limits do not count, or naming a bound key would unlock every event.
        let node_limits = own_node.map_or(&[][..], |node| &node.limits);
        let inherited = || {
            self.gates
                .definitions
                .resolve(&[], Some(event), node_limits, self.gates.header)
        };
        if key.is_bound() && !key.events.contains(&event.id) && !key.has_pool_of(&inherited()) {
            return deny("an event that the key is bound to, directly or by its capacity key");
        }
        if let Some(quota) = request.limits.iter().find_map(Limit::quota_name)
            && !key.limits
            && leaves_limits(quota, &inherited())
        {
            let allowed = "none or the event's own, because the key lacks the `limits` right";
            return Err(InvalidField::new("quota", format!("{quota:?}"), allowed));
        }
        Ok(())
    }

    /// Checks the key that sent a submission, if any.
    pub(crate) fn authorize_sender(self, submission: &Submission<'_>) -> Result<Sender, Refusal> {
        let mut sender = Sender::default();
        let Some(id) = find_attribute!(submission.attributes, Key) else {
            return Ok(sender);
        };
        let check = |key: &ApiKey| {
            self.authorize_request(key, submission, None)?;
            if self.gates.features().isolates_keys() {
                self.authorize_isolation(key, submission, None)?;
            }
            sender.step_targets = self.authorize_steps(key, submission, None)?;
            sender.limited_key = self.access.is_limited(key).then(|| Arc::clone(&key.id));
            Ok(())
        };
        sender.owner = Some(self.access.authorized_owner(id, check)?);
        Ok(sender)
    }

    /// Checks the key that sent a take or charge for this tenant, if any, and returns its owner (S86).
    pub(crate) fn authorize_use(
        self,
        request: &QuotaUse,
        tenant: Option<&str>,
        key: Option<&Arc<str>>,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let check = |key: &ApiKey| {
            key.authorize_quota(&request.quota)?;
            if let Some(restrictions) = self.access.restrictions(key) {
                restrictions.authorize_work(tenant, request.priority)?;
                self.authorize_costs(key, &request.costs)?;
            }
            request
                .id
                .iter()
                .try_for_each(|id| self.is_own_job(key, "id", id).map(|_| ()))
        };
        key.map(|id| self.access.authorized_owner(id, check))
            .transpose()
    }
}
