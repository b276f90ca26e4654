//! Converts a submission request to a stored submission and its attributes.

use std::mem;
use std::sync::Arc;

use fermata_api::estimates::Fitted;
use fermata_api::jobs;
use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Executor, JobRequest, Submission};
use fermata_pool::job::JobNumber;
use fermata_pool::limits::InvalidField;
use fermata_pool::outcome::Refusal;

use super::costs::costs;
use super::estimates::{self, Amounts, Estimate};
use super::from_api::{self, invalid};

/// A validated submission.
#[derive(Clone)]
pub(crate) struct NewJob {
    pub(crate) request: Box<JobRequest>,
    attributes: Vec<Attribute>,
    /// Whether a node generated the id, so that no other submission has it.
    pub(crate) has_new_id: bool,
    pub(crate) fallback: TenantFallback,
    /// The costs of a submission with `fit`, until they are fitted.
    estimate: Option<Box<Estimate>>,
    pub(crate) fitted: Option<Box<Fitted>>,
}

/// What a submission that names no tenant gets (S224).
#[derive(Clone)]
pub(crate) enum TenantFallback {
    /// The tenant of its workflow, event or lender, if any.
    Usual,
    /// The same, or else its `Tenant` attribute, which is only that of the enclosing job.
    Enclosing,
    /// No tenant but its key's.
    None,
}

impl NewJob {
    pub(crate) fn new(
        mut request: jobs::Launch,
        id: &str,
        hash: u64,
    ) -> Result<Self, ProblemDetails> {
        if request.no_tenant && request.tenant.is_some() {
            return Err(invalid(InvalidField::new(
                "no_tenant",
                true,
                "false with `tenant`",
            )));
        }
        if request.confirm_immediate && request.confirm == Some(true) {
            return Err(invalid(InvalidField::new(
                "confirm_immediate",
                true,
                "false with `confirm`",
            )));
        }
        if request.fit.is_some() && request.quota.is_none() {
            let allowed = "no value unless the submission names a `quota`";
            return Err(invalid(InvalidField::new("fit", "an object", allowed)));
        }
        let job = Self {
            estimate: request.fit.take().map(|fit| {
                Box::new(Estimate {
                    cost: mem::take(&mut request.cost),
                    cost_max: mem::take(&mut request.cost_max),
                    fit: *fit,
                })
            }),
            fitted: None,
            fallback: match (request.no_tenant, request.tenant_inherited) {
                (true, _) => TenantFallback::None,
                (false, true) => TenantFallback::Enclosing,
                (false, false) => TenantFallback::Usual,
            },
            attributes: take_attributes(&mut request),
            request: Box::new(from_api::job_request(request, id, hash)?),
            has_new_id: false,
        };
        job.submission().check_attributes().map_err(invalid)?;
        Ok(job)
    }

    /// The submission that reruns a job (S100).
    pub(crate) fn rerun(
        state: &ClusterState,
        original: JobNumber,
        id: &str,
    ) -> Result<Self, Refusal> {
        let (request, attributes) = state.rerun_of(original, id)?;
        let request = Box::new(request);
        Ok(Self {
            request,
            attributes,
            has_new_id: false,
            fallback: TenantFallback::None,
            estimate: None,
            fitted: None,
        })
    }

    pub(crate) fn has_estimate(&self) -> bool {
        self.estimate.is_some()
    }

    /// Replaces an estimate with the costs that the job's quota accepts. The job must have its tenant and priority.
    pub(crate) fn fit(&mut self, state: &ClusterState) -> Result<(), Refusal> {
        let Some(estimate) = &self.estimate else {
            return Ok(());
        };
        let limits = state.cost_limits_of_submission(&self.submission())?;
        let findings = match estimate.fit_to(&limits) {
            Ok(fitted) => {
                let costs = cost_attributes(fitted.cost, fitted.cost_max);
                self.attributes.extend(costs);
                fitted.findings
            }
            // The pool knows a repeat by the request as it was sent, and an edit since must not reject it.
            Err(_) if state.holder_of_id(&self.request.id).is_some() => {
                estimates::findings(limits.quotas.into_iter())
            }
            Err(fault) => return Err(Refusal::Invalid(fault)),
        };
        (self.estimate, self.fitted) = (None, Some(Box::new(findings)));
        Ok(())
    }

    /// Whether the submission or its event has a queue timeout (S88).
    pub(crate) fn has_queue_timeout(&self, state: &ClusterState) -> bool {
        let event = self.request.event.as_deref();
        let inherited = event.map_or(&[][..], |event| state.event_attributes(event));
        let mut attributes = self.attributes.iter().chain(inherited);
        attributes.any(|it| matches!(it, Attribute::QueueTimeout(_)))
    }

    /// Like [`ClusterState::params_len`], but avoids looking up a new id, which always misses the cache.
    pub(crate) fn params_len(&self, state: &ClusterState) -> usize {
        match &self.request.params {
            Some(params) if self.has_new_id => params.len(),
            _ => state.params_len(&self.request),
        }
    }

    /// Whether the request gave the id or an idempotency key, and is no permit (S220).
    pub(crate) fn may_hold_id(&self) -> bool {
        let is_permit =
            self.request.executor == Some(Executor::Caller) || self.has(&Attribute::Confirm);
        !self.has_new_id && !is_permit
    }

    pub(crate) fn has_cost_max(&self) -> bool {
        find_attribute!(self.attributes, CostsMax).is_some()
    }

    /// Whether the submission may join or replace another job (S101, S186).
    pub(crate) fn has_dedup_key(&self) -> bool {
        find_attribute!(self.attributes, DedupKey).is_some()
    }

    /// Lets the pool replace the id if a command in flight takes it (S111).
    pub(crate) fn set_derived_id(&mut self, id: Box<str>) {
        self.request.id = id;
        self.attributes.push(Attribute::DerivedId);
    }

    pub(crate) fn has(&self, attribute: &Attribute) -> bool {
        self.attributes.contains(attribute)
    }

    pub(crate) fn tenant(&self) -> Option<&Arc<str>> {
        find_attribute!(self.attributes, Tenant)
    }

    pub(crate) fn borrows(&self) -> bool {
        find_attribute!(self.attributes, Borrows).is_some()
    }

    pub(crate) fn submission(&self) -> Submission<'_> {
        Submission::new(&self.request, &self.attributes)
    }

    pub(crate) fn parts_mut(&mut self) -> (&mut JobRequest, &mut Vec<Attribute>) {
        (&mut self.request, &mut self.attributes)
    }

    pub(crate) fn attributes_mut(&mut self) -> &mut Vec<Attribute> {
        &mut self.attributes
    }

    /// The command, with the attributes that describe the sender.
    pub(crate) fn into_command(mut self, sender: &[Attribute]) -> Command {
        self.attributes.extend_from_slice(sender);
        Command::Submit(self.request).with(self.attributes)
    }
}

fn cost_attributes(cost: Amounts, cost_max: Amounts) -> impl Iterator<Item = Attribute> {
    let cost = (!cost.is_empty()).then(|| Attribute::Costs(costs(cost)));
    let cost_max = (!cost_max.is_empty()).then(|| Attribute::CostsMax(costs(cost_max).into()));
    cost.into_iter().chain(cost_max)
}

fn take_attributes(request: &mut jobs::Launch) -> Vec<Attribute> {
    let (cost, cost_max) = (
        mem::take(&mut request.cost),
        mem::take(&mut request.cost_max),
    );
    let mut attributes = Vec::from_iter(cost_attributes(cost, cost_max));
    if let Some(tenant) = request.tenant.take() {
        attributes.push(Attribute::Tenant(tenant.into()));
    }
    if request.inherit_rates == Some(false) {
        attributes.push(Attribute::NoInheritedRates);
    }
    if request.confirm == Some(true) {
        attributes.push(Attribute::Confirm);
    }
    if request.confirm_immediate {
        attributes.extend([Attribute::Confirm, Attribute::OnlyImmediate]);
    }
    attributes.extend(
        request
            .dedup_key
            .take()
            .map(|key| Attribute::DedupKey(key.into())),
    );
    if request.replace {
        attributes.push(Attribute::Replace);
    }
    attributes.extend(request.delay_max_s.map(Attribute::DelayMax));
    attributes.extend(
        request
            .borrows
            .take()
            .map(|id| Attribute::Borrows(id.into())),
    );
    attributes.extend(request.borrows_attempt.map(Attribute::BorrowsAttempt));
    attributes.extend(request.queue_timeout_s.map(Attribute::QueueTimeout));
    attributes
}
