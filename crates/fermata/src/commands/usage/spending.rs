//! Renders the spending of a quota or tenant, by the quota that its work named.

use fermata_api::usage::{Spending, UsageCounts};

use super::gaps;
use super::view::{Columns, share};
use crate::output::printer::Printer;
use crate::output::table::{Line, cell, fields, table_of};

pub(super) fn details(spending: &Spending, printer: Printer) -> String {
    let lines = [
        ("quota", Some(cell(&spending.quota))),
        ("tenant", spending.tenant.as_ref().map(cell)),
    ];
    fields(printer, lines.into_iter().chain(range_lines(spending)))
        + "\n"
        + &by_quota(spending, printer)
}

pub(crate) fn range_lines(spending: &Spending) -> impl Iterator<Item = Line> {
    let mut range = format!("{} to {}", spending.since, spending.until);
    range.extend(spending.time_zone.as_ref().map(|zone| format!(" ({zone})")));
    let label = spending.month.map_or("days", |_| "billing month");
    [(label, Some(cell(range)))]
        .into_iter()
        .chain(gaps::lines(&spending.incomplete))
}

pub(crate) fn by_quota(spending: &Spending, printer: Printer) -> String {
    let columns = Columns::new([&spending.total].into_iter());
    let row = |name: &str, counts| {
        let share = share(counts, &spending.total, spending.ranked_by.as_ref());
        Vec::from_iter([cell(name), share].into_iter().chain(columns.cells(counts)))
    };
    // A parent usually has no work of its own.
    let parts = spending
        .quotas
        .iter()
        .filter(|it| it.quota != spending.quota || it.counts != UsageCounts::default());
    let mut rows = Vec::from_iter(parts.map(|part| row(&part.quota, &part.counts)));
    rows.push(row("(total)", &spending.total));
    let mut heading = columns.heading("QUOTA");
    heading.insert(1, "SHARE".to_owned());
    table_of(printer, &heading, &rows)
}
