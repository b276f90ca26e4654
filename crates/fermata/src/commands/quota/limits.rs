//! The table of the limits in effect for a quota or tenant.

use fermata_api::condition::LimitUsage;
use fermata_api::named_quotas::UNIT_DEFAULT;
use fermata_ids::amount::number;

use super::overrides::subject;
use crate::config::quota_rate::format_rate;
use crate::output::limits::REQUESTS_COUNTED;
use crate::output::printer::Printer;
use crate::output::table::{Cell, amount_of, cell, maybe, table};

pub(super) fn limit_table<'a>(
    limits: impl Iterator<Item = &'a LimitUsage>,
    printer: Printer,
) -> Option<String> {
    let rows = Vec::from_iter(limits.map(row));
    let heading = [
        "LIMIT",
        "USED",
        "LEFT",
        "RESETS AT",
        "RUNS OUT AT",
        "OWNER",
        "NOTES",
    ];
    (!rows.is_empty()).then(|| table(printer, heading, &rows))
}

fn row(limit: &LimitUsage) -> [Cell; 7] {
    let (usage, amount) = (&limit.usage, |count| number(&limit.usage.unit, count));
    let (r#override, vendor) = (limit.r#override.as_ref(), usage.vendor.as_ref());
    let notes = [
        limit.plan.as_ref().map(|plan| format!("plan {plan}")),
        r#override.map(|it| format!("overridden to {}", amount(it.value))),
        (usage.credit > 0).then(|| format!("credit of {}", amount(usage.credit))),
        // The vendor's limit is scaled to this rate's length, and rounded up to 1.
        vendor
            .and_then(|it| it.limit)
            .map(|most| format!("vendor allows at most {most}")),
        vendor.map(|it| format!("paced at {} until {}", it.count, it.until)),
        (usage.unit == UNIT_DEFAULT).then(|| REQUESTS_COUNTED.to_owned()),
    ];
    [
        cell(limit.rate.as_ref().map_or(limit.name.clone(), format_rate)),
        amount_of(&usage.unit, usage.used, usage.limit),
        cell(amount(usage.remaining)),
        maybe(usage.resets_at),
        maybe(usage.runs_out_at.filter(|_| usage.remaining > 0)),
        cell(subject(&limit.quota, limit.tenant.as_deref())),
        cell(Vec::from_iter(notes.into_iter().flatten()).join("; ")),
    ]
}
