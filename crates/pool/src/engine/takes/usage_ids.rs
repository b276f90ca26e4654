//! A charge that gives the total usage under a vendor's ID for the work (S162).

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::quotas::usage_ids::Reporter;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::ledger::{DeferredUsage, UsageKey};
use crate::model::limits::InvalidField;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::{Cost, check_units};

impl ClusterState {
    pub(crate) fn charge_usage(
        &mut self,
        request: &QuotaUse,
        id: &str,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let sender = find_attribute!(attributes, Key);
        if !request.is_charge {
            return Err(Refusal::Invalid(InvalidField::new(
                "usage_id",
                id,
                "no value for a take",
            )));
        }
        request
            .check()
            .and_then(|()| check_units("cost", &request.costs))
            .map_err(Refusal::Invalid)?;
        self.authorizer()
            .authorize_use(request, request.tenant.as_deref(), sender)?;
        self.definitions.quota_named(&request.quota)?;
        let (tenant, if_known) = (
            request.tenant.as_deref(),
            attributes.contains(&Attribute::IfKnown),
        );
        let reporter = if if_known {
            Reporter::ChargeIfKnown
        } else {
            Reporter::Charge
        };
        let key = self
            .job_quotas()
            .key_of_usage(id, (&request.quota, tenant), sender, reporter);
        let separates = self.features().keeps_usage_with_its_tenant();
        match self.ledger.usage(key) {
            None if if_known => return Ok(Outcome::Done),
            Some(known) if separates && !if_known && !known.admits_tenant(tenant) => {
                return Err(Refusal::UsageOfOtherTenant);
            }
            _ => {}
        }
        let mut usage = self.usage_under(key, request);
        let mut payer = QuotaUse {
            tenant: usage.tenant.clone(),
            costs: Vec::new(),
            ..request.clone()
        };
        // If the work's quota was deleted, the quota that this request names pays.
        if self.definitions.pool_of_quota(&usage.quota).is_some() {
            payer.quota = (*usage.quota).into();
        }
        // Only format 5 finds another owner's work here. The usual error would name its quota or tenant.
        self.authorizer()
            .authorize_use(&payer, payer.tenant.as_deref(), sender)
            .map_err(|_| {
                let allowed = "the ID of work in a quota and tenant that the key may use";
                Refusal::Invalid(InvalidField::new("usage_id", id, allowed))
            })?;
        let job = self.quota_view().applicant_of_use(&payer)?;
        self.quota_view().check_window_room(&job)?;
        let is_recorded = |cost: &&Cost| job.records(&cost.window);
        let totals = Vec::from_iter(request.costs.iter().filter(is_recorded).cloned());
        // Its units are probably misspelt, so the reservation waits for a corrected charge.
        let counts_nothing = totals.is_empty() && !request.costs.is_empty();
        if counts_nothing
            && usage.has_reservation()
            && self.features().keeps_reservation_for_unknown_units()
        {
            return Ok(Outcome::Done);
        }
        let is_confined = self.access.is_confined_id(sender, self.features());
        self.job_quotas()
            .settle_usage(job, &mut usage, &totals, is_confined);
        self.ledger.store_usage(key, usage);
        Ok(Outcome::Done)
    }

    fn usage_under(&self, key: UsageKey, request: &QuotaUse) -> DeferredUsage {
        self.ledger
            .usage(key)
            .cloned()
            .unwrap_or_else(|| DeferredUsage {
                quota: (*request.quota).into(),
                tenant: request.tenant.clone(),
                at: self.now(),
                costs: Vec::new(),
                estimate: None,
            })
    }
}
