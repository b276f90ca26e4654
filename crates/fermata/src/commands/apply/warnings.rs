//! Warns about the final state of an `apply`, and not about the states between its writes.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::named_quotas::Quota;
use fermata_api::warnings::{EditWarning, PLAN_CHANGES_MAX, PlanChange};
use fermata_client::{Client, ClientError};
use fermata_ids::amount::plural;

use super::plan::{Change, Outcome};
use crate::commands::quota::warnings::{predict, print};
use crate::config::definitions::Definition;
use crate::error::CommandError;
use crate::output::logging::warn;
use crate::output::printer::{Format, Printer};

/// The warnings that were printed before the first write.
pub(super) struct Warnings {
    by_quota: BTreeMap<String, Vec<EditWarning>>,
    format: Format,
}

impl Warnings {
    /// Prints the warnings that no write will return: all of a dry run, and otherwise those of edited
    /// quotas whose tenants change plans afterwards.
    pub(super) async fn predict(
        client: &Client,
        changes: &[Change],
        is_dry_run: bool,
        format: Format,
    ) -> Result<Self, CommandError> {
        let mut assignments = plan_changes(changes, is_dry_run, format);
        let (mut by_quota, mut earlier) = (BTreeMap::new(), BTreeMap::new());
        let mut report = |name: String, found: Result<Vec<EditWarning>, ClientError>| {
            // The check cannot see the files' earlier writes, so it may reject a valid quota.
            // A real run then prints the warnings of the write instead.
            if found.is_err() && !is_dry_run {
                return Ok(());
            }
            let found = found.map_err(|error| CommandError::for_item("quota", &name, error))?;
            print(&found, format);
            by_quota.insert(name, found);
            Ok::<_, CommandError>(())
        };
        // Parents precede their children.
        for change in changes
            .iter()
            .filter(|change| change.outcome != Outcome::Unchanged)
        {
            let Definition::Quota(quota) = change.with_outgoing_plans() else {
                continue;
            };
            let name = quota.name.clone().unwrap_or_default();
            let moved = assignments.remove(&name).unwrap_or_default();
            if is_dry_run || !moved.is_empty() {
                let ancestors = change.ancestors.iter().filter_map(|name| earlier.get(name));
                report(
                    name.clone(),
                    predict(
                        client,
                        Quota::clone(&quota),
                        ancestors.cloned().collect(),
                        moved,
                    )
                    .await,
                )?;
            }
            earlier.insert(name, *quota);
        }
        if is_dry_run {
            for (name, moved) in assignments {
                let unedited = client.get_quota(&name).await?.normalized();
                report(name, predict(client, unedited, Vec::new(), moved).await)?;
            }
        }
        Ok(Self { by_quota, format })
    }

    pub(super) fn print_for_quota(&self, quota: &str, warnings: &[EditWarning]) {
        if !self.by_quota.contains_key(quota) {
            print(warnings, self.format);
        }
    }

    pub(super) fn print_for_assignment(&self, quota: &str, mut warnings: Vec<EditWarning>) {
        if let Some(printed) = self.by_quota.get(quota) {
            warnings.retain(|warning| !printed.contains(warning));
        }
        print(&warnings, self.format);
    }
}

/// The changed assignments of each quota, up to the limit of one check request.
fn plan_changes(
    changes: &[Change],
    is_dry_run: bool,
    format: Format,
) -> BTreeMap<String, Vec<PlanChange>> {
    let mut by_quota = BTreeMap::<_, Vec<_>>::new();
    for change in changes
        .iter()
        .filter(|change| change.outcome != Outcome::Unchanged)
    {
        if let Definition::Assignment(assignment) = &change.new {
            let mut moved = PlanChange::default();
            (moved.tenant, moved.plan) = (assignment.tenant.clone(), assignment.plan.clone());
            by_quota
                .entry(assignment.quota.clone())
                .or_default()
                .push(moved);
        }
    }
    for (quota, moved) in &mut by_quota {
        if is_dry_run && moved.len() > PLAN_CHANGES_MAX {
            let message = format!(
                "a dry run checks the usage of only the first {PLAN_CHANGES_MAX} tenants that change \
                 plans in quota {quota:?}"
            );
            warn(format, &message);
        }
        moved.truncate(PLAN_CHANGES_MAX);
    }
    by_quota
}

/// Billing code changes assignments, so a file that differs is often just old.
pub(super) fn warn_about_reassignments(changes: &[Change], printer: Printer) {
    let outgoing = BTreeSet::from_iter(changes.iter().flat_map(|change| {
        change
            .outgoing_plans
            .keys()
            .map(|plan| (change.new.name().id, Some(plan)))
    }));
    let is_reassignment = |change: &&Change| match &change.old {
        // Tenants have to leave a plan that the files remove.
        Some(Definition::Assignment(old)) => {
            change.outcome == Outcome::Updated
                && !outgoing.contains(&(Some(old.quota.clone()), old.plan.as_ref()))
        }
        _ => false,
    };
    if let tenants @ 1.. = changes.iter().filter(is_reassignment).count() {
        let message = format!(
            "the files replace the plan or billing day of {}; if they are an old export, remove \
             their `assignments`",
            plural(tenants as u64, "tenant")
        );
        warn(printer.format, &message);
    }
}
