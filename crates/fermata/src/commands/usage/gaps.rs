//! Explains why a usage report is incomplete.

use fermata_api::usage::{USAGE_TENANTS_MAX, UsageGap};

use crate::output::printer::Tone;
use crate::output::table::{Cell, Line};

pub(super) fn lines(gaps: &[UsageGap]) -> Vec<Line> {
    gaps.iter()
        .map(|gap| ("incomplete", Some(Cell::new(Tone::Bad, explain(*gap)))))
        .collect()
}

/// The reason in words, to follow "incomplete".
pub(super) fn explain(gap: UsageGap) -> String {
    match gap {
        UsageGap::Expired => {
            "part of the range is older than the history that this report reads, so the total is \
             too low; for a quota, --month reaches back furthest"
                .to_owned()
        }
        UsageGap::LedgerFull => {
            "the ledger was at one of its limits, so some tenants or units are too low or missing"
                .to_owned()
        }
        UsageGap::LargestOnly => {
            "only the largest tenants of each period are known, and the rest count as other; \
             to see all tenants, report whole days of a quota"
                .to_owned()
        }
        UsageGap::Limit => format!(
            "only the largest {USAGE_TENANTS_MAX} tenants are listed, and the rest count as other; \
             --by tenant --csv lists all"
        ),
        other => other.as_str().to_owned(),
    }
}

/// The reasons in a node's CSV. `None` if it has no column for them.
pub(super) fn in_csv(csv: &str) -> Option<Vec<String>> {
    let mut rows = csv.lines();
    // Counted from the right, because a tenant's name may contain commas.
    let column = rows.next()?.rsplit(',').position(|it| it == "incomplete")?;
    let cell = rows.next().and_then(|row| row.rsplit(',').nth(column));
    let reasons = cell
        .unwrap_or_default()
        .split_whitespace()
        .map(|name| serde_json::from_value(name.into()).map_or_else(|_| name.to_owned(), explain));
    Some(reasons.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_reasons_include_unknown_ones() {
        let csv = "tenant,incomplete,later\r\n\"a,b\",expired novel,1\r\n";
        let reasons = vec![explain(UsageGap::Expired), "novel".to_owned()];
        assert_eq!(in_csv(csv), Some(reasons));
        assert_eq!(in_csv("tenant,incomplete\r\n\"a\",\r\n"), Some(Vec::new()));
        assert_eq!(in_csv("tenant,starts\r\n\"incomplete\",1\r\n"), None);
    }
}
