//! Chooses the tenant of a submission that names none (S224).
//!
//! That is its workflow's, else its event's, else its lender's, else that of the enclosing job. A tenant
//! that the sender's key may not name is passed over, and the key's default comes last.

use std::collections::HashMap;
use std::sync::Arc;

use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};

use crate::convert::submission::{NewJob, TenantFallback};
use crate::protocol::principal::Principal;

/// The tenant of each submission, in order.
pub(super) struct Tenants {
    chosen: Vec<Option<Arc<str>>>,
    /// Whether the state has the event and the workflow of each submission that asked for them.
    pub(super) is_certain: bool,
}

/// Whether the submission's tenant depends on more than its request.
pub(super) fn may_inherit(job: &NewJob) -> bool {
    match job.fallback {
        TenantFallback::Usual => {
            let has_source =
                job.request.event.is_some() || job.request.parent.is_some() || job.borrows();
            has_source && job.tenant().is_none()
        }
        TenantFallback::Enclosing => true,
        TenantFallback::None => false,
    }
}

impl Tenants {
    pub(super) fn choose<'a>(
        state: &ClusterState,
        principal: &Principal,
        jobs: impl Iterator<Item = &'a NewJob> + Clone,
    ) -> Self {
        let has_steps = jobs.clone().any(|job| job.request.parent.is_some());
        let (mut chosen, mut is_certain) = (Vec::new(), true);
        // A list can have a workflow and then its steps.
        let mut earlier = HashMap::<&str, Option<Arc<str>>>::new();
        for job in jobs {
            let mut tenant = job.tenant().cloned();
            if may_inherit(job) {
                let of_workflow = job.request.parent.as_ref().map_or(Some(None), |parent| {
                    let stored = || {
                        Some(
                            state
                                .job_options(state.job(&parent.job)?.number)
                                .tenant
                                .clone(),
                        )
                    };
                    earlier.get(&*parent.job).cloned().or_else(stored)
                });
                let of_event = state.event_tenant(&job.request);
                is_certain &= of_workflow.is_some() && of_event.is_some();
                let of_lender = job
                    .borrows()
                    .then(|| state.lender_tenant(&job.submission()));
                let inherited = [
                    of_event.flatten().map(Arc::from),
                    of_lender.flatten(),
                    tenant,
                ];
                let allowed = inherited
                    .into_iter()
                    .flatten()
                    .find(|it| principal.may_name_tenant(it));
                tenant = of_workflow.flatten().or(allowed);
            }
            if has_steps {
                earlier.insert(&job.request.id, tenant.clone());
            }
            chosen.push(tenant);
        }
        Self { chosen, is_certain }
    }

    pub(super) fn assign<'a>(self, jobs: impl Iterator<Item = &'a mut NewJob>) {
        for (job, tenant) in jobs.zip(self.chosen) {
            let attributes = job.attributes_mut();
            if find_attribute!(attributes, Tenant) != tenant.as_ref() {
                attributes.retain(|it| !matches!(it, Attribute::Tenant(_)));
                attributes.extend(tenant.map(Attribute::Tenant));
            }
        }
    }
}
