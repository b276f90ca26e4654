//! Checks plans and their tenants before the first write.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::excerpt::excerpt;
use fermata_api::named_quotas::{Plan, Quota};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};
use fermata_server::normalize::PLANS_MAX;

use crate::commands::export::{AssignedByTenant, assignments_of};
use crate::config::definitions::{Assignment, Definition, Entry};

#[derive(Default)]
pub(super) struct Assignments {
    /// The plans of every quota.
    plans: BTreeMap<String, BTreeSet<String>>,
    /// The cluster's assignments, for the quotas where the files depend on them.
    stored: BTreeMap<String, AssignedByTenant>,
    /// The tenants that the files assign, by quota.
    listed: BTreeMap<String, BTreeSet<String>>,
}

impl Assignments {
    pub(super) fn add_plans(&mut self, definition: &Definition) {
        if let Definition::Quota(quota) = definition
            && let Some(name) = &quota.name
        {
            self.plans
                .insert(name.clone(), quota.plans.keys().cloned().collect());
        }
    }

    /// Call this while it knows only the cluster's plans. A quota may have a million tenants, so it
    /// reads only those where the files have assignments or remove a plan.
    pub(super) async fn read(
        &mut self,
        client: &Client,
        entries: &[Entry],
    ) -> Result<(), ClientError> {
        for entry in entries {
            let name = entry.definition.name().id.unwrap_or_default();
            if let Definition::Assignment(assignment) = &entry.definition {
                self.listed
                    .entry(name.clone())
                    .or_default()
                    .insert(assignment.tenant.clone());
            }
            let Some(plans) = self.plans.get(&name) else {
                continue;
            };
            let is_needed = match &entry.definition {
                Definition::Quota(quota) => {
                    plans.iter().any(|plan| !quota.plans.contains_key(plan))
                }
                Definition::Assignment(_) => true,
                _ => false,
            };
            if is_needed && !self.stored.contains_key(&name) {
                let assignments = assignments_of(client, &name).await?;
                self.stored.insert(name, assignments);
            }
        }
        Ok(())
    }

    /// What an assignment replaces. Ending one that does not exist changes nothing.
    pub(super) fn replaced_by(&self, definition: &Definition) -> Option<Definition> {
        let Definition::Assignment(new) = definition else {
            return None;
        };
        let stored = self.stored.get(&new.quota);
        let old = stored.and_then(|tenants| tenants.get(&new.tenant));
        let old = old.cloned().unwrap_or_default();
        (!old.is_empty() || new.assigned().is_empty()).then(|| {
            Definition::Assignment(Assignment {
                plan: old.plan,
                starts_on: old.starts_on,
                ..new.clone()
            })
        })
    }

    /// The stored assignments to plans that this definition removes, as tenant and plan.
    fn orphaned_by<'a>(
        &'a self,
        quota: &'a Quota,
    ) -> impl Iterator<Item = (&'a String, &'a String)> {
        let stored = quota.name.as_ref().and_then(|name| self.stored.get(name));
        stored
            .into_iter()
            .flatten()
            .filter_map(|(tenant, assigned)| Some((tenant, assigned.plan.as_ref()?)))
            .filter(|(_, plan)| !quota.plans.contains_key(*plan))
    }

    /// The removed plans that must stay until their tenants have been reassigned.
    pub(super) fn outgoing_plans(
        &self,
        old: Option<&Definition>,
        new: &Definition,
    ) -> BTreeMap<String, Plan> {
        let (Some(Definition::Quota(old)), Definition::Quota(new)) = (old, new) else {
            return BTreeMap::new();
        };
        let outgoing = BTreeSet::from_iter(self.orphaned_by(new).map(|(_, plan)| plan));
        let mut plans = old.plans.clone();
        plans.retain(|name, _| outgoing.contains(name));
        plans
    }

    pub(super) fn check(&self, definition: &Definition) -> Result<(), ProblemDetails> {
        self.find_error(definition)
            .map_or(Ok(()), |(field, detail)| {
                Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field))
            })
    }

    fn find_error(&self, definition: &Definition) -> Option<(&'static str, String)> {
        match definition {
            Definition::Quota(quota) => Some(("plans", self.plan_removal_error(quota)?)),
            Definition::Assignment(Assignment { quota, plan, .. }) => {
                let Some(plans) = self.plans.get(quota) else {
                    let detail =
                        format!("quota {quota:?} is neither in the cluster nor in the files");
                    return Some(("quota", detail));
                };
                let plan = excerpt(plan.as_ref().filter(|plan| !plans.contains(*plan))?);
                let plans = Vec::from_iter(plans);
                let detail = format!("quota {quota:?} has no plan {plan:?}; it has {plans:?}");
                Some(("plan", detail))
            }
            _ => None,
        }
    }

    fn plan_removal_error(&self, quota: &Quota) -> Option<String> {
        let listed = self.listed.get(quota.name.as_ref()?);
        let mut outgoing = BTreeSet::new();
        for (tenant, plan) in self.orphaned_by(quota) {
            if !listed.is_some_and(|tenants| tenants.contains(tenant)) {
                return Some(format!(
                    "plan {plan:?} still has tenants, such as {tenant:?}; give them another plan \
                     or null in `assignments`"
                ));
            }
            outgoing.insert(plan);
        }
        let plans = quota.plans.len() + outgoing.len();
        (plans > PLANS_MAX).then(|| {
            format!(
                "the quota would have {plans} plans while its tenants move, expected at most \
             {PLANS_MAX}; replace fewer plans at once"
            )
        })
    }
}
