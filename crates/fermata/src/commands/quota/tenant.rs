//! `fermata quota show --tenant`: everything that limits one tenant.

use fermata_api::named_quotas::TenantUsage;
use fermata_client::Client;

use super::limits::limit_table;
use super::overrides::describe;
use crate::commands::usage::spending;
use crate::config::time::after_s;
use crate::error::CommandError;
use crate::output::flow;
use crate::output::printer::Printer;
use crate::output::table::{cell, fields};

pub(super) async fn show(
    client: &Client,
    quota: &str,
    tenant: &str,
    printer: Printer,
) -> Result<(), CommandError> {
    let view = client.quota_tenant(quota, tenant).await?;
    printer.show(&view, |printer| details(&view, printer))
}

fn details(view: &TenantUsage, printer: Printer) -> String {
    let mut plan = view.plan.clone().unwrap_or_else(|| "none".to_owned());
    let ancestor = view
        .plan_quota
        .as_ref()
        .filter(|_| view.plan_quota != view.quota);
    plan.extend(ancestor.map(|quota| format!(", of quota {quota}")));
    let month = view.spending.as_ref();
    let mut lines = vec![
        ("tenant", Some(cell(&view.tenant))),
        ("quota", view.quota.as_ref().map(cell)),
    ];
    lines.extend(flow::status_lines(view.condition.as_ref(), after_s(0)));
    lines.extend([
        ("plan", Some(cell(plan))),
        ("billing day", view.starts_on.map(cell)),
        ("running", Some(cell(view.running))),
        ("waiting", Some(cell(view.queued))),
        (
            "denials",
            month.map(|it| cell(format!("{} this month", it.total.denials))),
        ),
    ]);
    let overrides = view.limits.iter().flat_map(|limit| &limit.r#override);
    lines.extend(overrides.map(|it| ("override", Some(cell(describe(it))))));
    lines.extend(month.into_iter().flat_map(spending::range_lines));
    let mut parts = vec![fields(printer, lines)];
    parts.extend(limit_table(view.limits.iter(), printer));
    parts.extend(month.map(|it| spending::by_quota(it, printer)));
    parts.join("\n")
}
