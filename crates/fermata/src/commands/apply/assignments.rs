//! Checks plans and their tenants before the first write.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};

use crate::commands::export::{AssignedByTenant, assignments_of, has_billing_days};
use crate::config::definitions::{Assignment, Definition, Entry};

#[derive(Default)]
pub(super) struct Assignments {
    /// The plans of every quota.
    plans: BTreeMap<String, BTreeSet<String>>,
    /// The cluster's assignments, for the quotas where the files depend on them.
    stored: BTreeMap<String, AssignedByTenant>,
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
        let has_billing_days = has_billing_days(client).await?;
        for entry in entries {
            let name = entry.definition.name().id.unwrap_or_default();
            let Some(plans) = self.plans.get(&name) else {
                continue;
            };
            let is_needed = match &entry.definition {
                Definition::Quota(quota) => {
                    plans.iter().any(|plan| !quota.plans.contains_key(plan))
                }
                Definition::Assignment(_) => !plans.is_empty() || has_billing_days,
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

    pub(super) fn check(&self, definition: &Definition) -> Result<(), ProblemDetails> {
        self.find_error(definition)
            .map_or(Ok(()), |(field, detail)| {
                Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field))
            })
    }

    fn find_error(&self, definition: &Definition) -> Option<(&'static str, String)> {
        match definition {
            Definition::Quota(quota) => {
                let tenants = self.stored.get(quota.name.as_ref()?)?.iter();
                let mut assigned =
                    tenants.filter_map(|(tenant, it)| Some((tenant, it.plan.as_ref()?)));
                let (tenant, plan) = assigned.find(|(_, plan)| !quota.plans.contains_key(*plan))?;
                let detail = format!(
                    "plan {plan:?} still has tenants, such as {tenant:?}; move them first, and \
                     remove the plan in a later run"
                );
                Some(("plans", detail))
            }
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
}
