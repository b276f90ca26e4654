//! Prints the server's warnings about an edit, and asks for those of a dry run.

use fermata_api::named_quotas::Quota;
use fermata_api::warnings::{EditWarning, PlanChange, QuotaCheck};
use fermata_client::{Client, ClientError};

use crate::output::logging::warn;
use crate::output::printer::Format;

pub(crate) fn print(warnings: &[EditWarning], format: Format) {
    for warning in warnings {
        warn(format, &warning.message);
    }
}

/// The warnings of storing a quota after some of its ancestors, and then changing its tenants' plans.
pub(crate) async fn predict(
    client: &Client,
    quota: Quota,
    ancestors: Vec<Quota>,
    assignments: Vec<PlanChange>,
) -> Result<Vec<EditWarning>, ClientError> {
    let (name, mut check) = (
        quota.name.clone().unwrap_or_default(),
        QuotaCheck::default(),
    );
    (check.quota, check.ancestors, check.assignments) = (quota, ancestors, assignments);
    match client.check_quota(&name, &check).await {
        // Isolated keys may not use the route.
        Err(error) if error.is_forbidden() => Ok(Vec::new()),
        warnings => warnings,
    }
}
