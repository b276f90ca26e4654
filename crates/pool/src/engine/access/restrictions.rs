//! Keeps submissions within the restrictions of their key (S106).
//!
//! The HTTP server fills in what a submission omits, so that a dry run sees the same submission. `apply`
//! only checks.

use super::Authorizer;
use crate::engine::resolver::{Definition, PendingSpecs};
use crate::model::access::{ApiKey, Role};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, JobRequest};
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::quota::Cost;
use crate::model::restrictions::{check_listed, one_of};
use crate::model::submission::Submission;
use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

/// The longest lease that a key with `unfinished_max` may choose (S117).
const LEASE_S_MAX: u64 = 3_600;

impl Authorizer<'_> {
    /// Gives submissions, in order, the tenant, priority and targets that their key implies.
    pub(crate) fn restrict_requests(
        self,
        key: &ApiKey,
        batch: &mut [(&mut JobRequest, &mut Vec<Attribute>)],
    ) {
        let has_children = batch.iter().any(|(request, _)| request.parent.is_some());
        let mut pending = PendingSpecs::new();
        for (request, attributes) in batch {
            self.restrict_request(key, request, attributes, Some(&pending));
            if has_children {
                self.resolver
                    .add_pending(&Submission::new(request, attributes), &mut pending);
            }
        }
    }

    pub(super) fn restrict_request(
        self,
        key: &ApiKey,
        request: &mut JobRequest,
        attributes: &mut Vec<Attribute>,
        pending: Option<&PendingSpecs>,
    ) {
        let Some(restrictions) = self.access.restrictions(key) else {
            return;
        };
        if find_attribute!(attributes, Tenant).is_none() {
            attributes.extend(restrictions.default_tenant().map(Attribute::Tenant));
        }
        self.confine_costs_max(key, request, attributes, pending);
        // The submission itself fails with the same error.
        let Ok(definition) = self.resolver.definition_of(request, pending) else {
            return;
        };
        let inherited = definition.priority(request);
        if request.priority.is_none() && restrictions.cap_priority(inherited) != inherited {
            request.priority = restrictions.priority_max;
        }
        if definition.is_callers(request) {
            return;
        }
        // The worker's key reports a refusal by the vendor, so the job must carry this key's limit.
        if let Some(max_s) = restrictions.backoff_max_s {
            attributes.retain(|it| !matches!(it, Attribute::BackoffMax(_)));
            attributes.push(Attribute::BackoffMax(max_s));
        }
        // A run narrows the targets of each step instead.
        if let Some(allowed) = &restrictions.targets
            && definition.graph.is_none()
            && request.targets.as_ref().is_none_or(Vec::is_empty)
        {
            let inherited = definition.targets(request);
            let mut narrowed = if inherited.is_empty() {
                allowed.clone()
            } else {
                inherited.to_vec()
            };
            narrowed.retain(|it| allowed.contains(it));
            if narrowed != inherited {
                request.targets = Some(narrowed);
            }
        }
    }

    /// Drops the maximum costs with which a confined key could hold too much of a shared budget (S118).
    fn confine_costs_max(
        self,
        key: &ApiKey,
        request: &JobRequest,
        attributes: &mut Vec<Attribute>,
        pending: Option<&PendingSpecs>,
    ) {
        let is_confined = self.access.is_confined(key, self.gates.features());
        let Some(costs) = find_attribute!(attributes, CostsMax)
            .filter(|_| is_confined)
            .cloned()
        else {
            return;
        };
        attributes.retain(|attribute| !matches!(attribute, Attribute::CostsMax(_)));
        let submission = Submission::new(request, attributes);
        if let Ok(resolved) = self.resolver.resolve_request(&submission, pending) {
            let job = self.resolver.applicant_for(&submission, &resolved);
            attributes.push(Attribute::CostsMax(
                self.quota_view().confine_costs_max(&job, &costs),
            ));
        }
    }

    /// Rejects a confined key's cost that could use up a shared rate without charging its tenant (S118).
    pub(crate) fn authorize_costs(self, key: &ApiKey, costs: &[Cost]) -> Result<(), InvalidField> {
        if costs.is_empty() || !self.access.is_confined(key, self.gates.features()) {
            return Ok(());
        }
        self.quota_view().check_confined_costs(costs)
    }

    /// Checks the key's restrictions, and that the submission may leave the pool that it inherits. A
    /// repeated submission creates nothing, and so passes.
    pub(super) fn authorize_isolation(
        self,
        key: &ApiKey,
        submission: &Submission<'_>,
        pending: Option<&PendingSpecs>,
    ) -> Result<(), InvalidField> {
        let (request, restrictions) = (submission.request, self.access.restrictions(key));
        // A key needs no right to name a quota for an event that has no `job` limit (S79).
        let names_quota = key.role != Role::Admin
            && !request.limits.is_empty()
            && (request.event.is_some() || request.parent.is_some())
            && self.gates.features().guards_inherited_scopes();
        let may_leave = key.limits || names_quota;
        if (restrictions.is_none() && !may_leave)
            || self
                .gates
                .jobs
                .holder_of_id(&request.id, self.gates.header)
                .is_some()
        {
            return Ok(());
        }
        let Ok(definition) = self.resolver.definition_of(request, pending) else {
            return Ok(());
        };
        if let Some(restrictions) = restrictions {
            let tenant = submission.options.tenant.as_deref();
            restrictions.authorize_work(tenant, definition.priority(request))?;
            self.authorize_costs(key, &submission.options.costs)?;
            if let Some(allowed) = &restrictions.targets {
                authorize_targets(allowed, request, &definition)?;
            }
        }
        if may_leave {
            self.authorize_own_limits(key, submission, &definition)
        } else {
            Ok(())
        }
    }

    /// Bounds how long a key with `unfinished_max` can hold a slot after it is revoked. `apply` does
    /// not repeat this check, because it does not depend on other commands.
    pub(super) fn authorize_lease(
        self,
        key: &ApiKey,
        request: &JobRequest,
    ) -> Result<(), InvalidField> {
        let is_limited = || {
            self.access
                .restrictions(key)
                .is_some_and(|it| it.unfinished_max.is_some())
        };
        match request.lease_s.filter(|lease_s| *lease_s > LEASE_S_MAX) {
            Some(lease_s)
                if is_limited()
                    && self
                        .gates
                        .jobs
                        .holder_of_id(&request.id, self.gates.header)
                        .is_none() =>
            {
                let allowed =
                    format!("at most {LEASE_S_MAX}, because the key has `unfinished_max`");
                Err(InvalidField::new(
                    "lease_s",
                    format!("a lease of {lease_s} s"),
                    allowed,
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a key may add a job after `earlier` others that are not in the state.
    pub(crate) fn check_owner_room(self, key: &ApiKey, earlier: u64) -> Result<(), Refusal> {
        let unfinished = || self.gates.jobs.unfinished_of(&key.owner);
        match self
            .access
            .restrictions(key)
            .and_then(|it| it.unfinished_max)
        {
            Some(most) if unfinished() + earlier >= most => {
                let owner = Box::from(&*key.owner);
                Err(Refusal::OwnerFull { owner, most })
            }
            _ => Ok(()),
        }
    }

    /// Like [`Authorizer::check_owner_room`], for the key that a command names.
    pub(crate) fn check_sender_room(self, attributes: &[Attribute]) -> Result<(), Refusal> {
        let id = find_attribute!(attributes, Key)
            .filter(|id| self.access.restrictions_by_id(id).is_some());
        let stored = id.and_then(|id| self.access.key(id));
        stored.map_or(Ok(()), |stored| self.check_owner_room(&stored.key, 0))
    }
}

fn authorize_targets(
    allowed: &[Box<str>],
    request: &JobRequest,
    definition: &Definition<'_>,
) -> Result<(), InvalidField> {
    let targets = if definition.executor(request) != Executor::Worker {
        request.targets.as_deref().unwrap_or_default()
    } else if allowed.is_empty() {
        let allowed = "a permit (executor `caller`), because the key's `targets` are empty";
        return Err(InvalidField::new("executor", "a job for a worker", allowed));
    } else if definition.targets(request).is_empty() {
        return Err(InvalidField::new("targets", "any server", one_of(allowed)));
    } else {
        definition.targets(request)
    };
    let is_inherited = request.targets.as_ref().is_none_or(Vec::is_empty);
    let check = |target: &str| {
        check_listed("targets", target, allowed).map_err(|error| {
            if !is_inherited {
                return error;
            }
            let source = match definition.event {
                Some(event) if !event.targets.is_empty() => "event",
                _ => "workflow",
            };
            let given = format!("the {source}'s target {target:?}");
            let remedy = format!("an admin must change the {source}'s targets or replace the key");
            InvalidField::new("targets", given, format!("{}; {remedy}", one_of(allowed)))
        })
    };
    targets.iter().try_for_each(|target| check(target))
}
