//! A usage history as CSV (RFC 4180), for the server and the CLI.

use std::collections::BTreeSet;

use super::{Spending, UsageCounts, UsageGap, UsageHistory, UsagePoint};

const MONTHS: [&str; 12] = [
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
];

type Units<'a> = BTreeSet<&'a String>;

impl UsageHistory {
    /// One row per point, or per tenant if the history has tenants. The row of everything else has
    /// the kind `other` and no name. The last column has the reasons why the history is incomplete.
    #[must_use]
    pub fn to_csv(&self) -> String {
        // A tenant's own month can have units that the quota's has not.
        let counts = self.tenants.iter().flatten().map(|it| &it.counts);
        let counts = counts.chain([&self.total.counts]);
        let units = BTreeSet::from_iter(counts.flat_map(|it| it.units.keys()));
        let earlier = self.before_points().filter(|_| self.tenants.is_none());
        let rows = match &self.tenants {
            Some(_) => self.tenant_rows(&units),
            None => self.point_rows(&units, earlier.as_ref()),
        };
        let gaps = self.incomplete.iter().copied();
        let gaps = BTreeSet::from_iter(gaps.chain(earlier.map(|_| UsageGap::Expired)));
        finish(rows, gaps)
    }

    /// One point for the part of the total whose own points are no longer kept.
    fn before_points(&self) -> Option<UsagePoint> {
        let mut rest = UsageCounts {
            wait_mean_ms: 0,
            wait_max_ms: 0,
            ..self.total.counts.clone()
        };
        for counts in self.points.iter().map(|it| &it.figures.counts) {
            let sums = [
                (&mut rest.starts, counts.starts),
                (&mut rest.failures, counts.failures),
                (&mut rest.throttles, counts.throttles),
                (&mut rest.backoffs, counts.backoffs),
                (&mut rest.denials, counts.denials),
            ];
            let units = rest.units.iter_mut();
            let units = units.map(|(unit, sum)| (sum, counts.units.get(unit).map_or(0, |it| *it)));
            for (sum, part) in sums.into_iter().chain(units) {
                *sum = sum.saturating_sub(part);
            }
        }
        let mut point = UsagePoint::default();
        (point.at, point.figures.counts) = (self.since, rest);
        let is_earlier = self.recorded_since.is_none_or(|at| self.since < at);
        (is_earlier && !self.points_cover_total()).then_some(point)
    }

    fn point_rows(&self, units: &Units<'_>, earlier: Option<&UsagePoint>) -> Vec<Vec<String>> {
        let rates = || self.total.peaks.iter().map(|peak| &peak.rate);
        let mut header = header(units, &["at"]);
        header.extend(["peak_running".into(), "peak_queued".into()]);
        header.extend(rates().flat_map(|it| [format!("peak:{it}"), format!("limit:{it}")]));
        header.push("denials".into());
        let mut rows = vec![header];
        for point in earlier.into_iter().chain(&self.points) {
            let figures = &point.figures;
            let mut row = row(units, [point.at.to_string()], &figures.counts);
            row.extend([figures.peak_running, figures.peak_queued].map(|it| it.to_string()));
            for rate in rates() {
                let peak = figures.peaks.iter().find(|peak| peak.rate == *rate);
                let cells = peak.map(|it| [it.used.to_string(), it.limit.to_string()]);
                row.extend(cells.unwrap_or_default());
            }
            row.push(figures.counts.denials.to_string());
            rows.push(row);
        }
        rows
    }

    fn tenant_rows(&self, units: &Units<'_>) -> Vec<Vec<String>> {
        let mut header = header(units, &["tenant", "kind"]);
        header.extend(["denials", "since", "until"].map(String::from));
        let row = |name, kind: &str, counts: &UsageCounts, range: Option<_>| {
            let (since, until) = range.unwrap_or((self.since, self.until));
            let mut row = row(units, [name, kind.into()], counts);
            row.extend([
                counts.denials.to_string(),
                since.to_string(),
                until.to_string(),
            ]);
            row
        };
        let tenants = self.tenants.iter().flatten();
        let tenants = tenants.map(|it| {
            row(
                text(&it.tenant),
                "tenant",
                &it.counts,
                it.since.zip(it.until),
            )
        });
        let other = self
            .other
            .iter()
            .map(|it| row(String::new(), "other", it, None));
        [header].into_iter().chain(tenants).chain(other).collect()
    }
}

impl Spending {
    /// One row per quota, with the columns of a report by tenant.
    #[must_use]
    pub fn to_csv(&self) -> String {
        let units = Units::from_iter(self.total.units.keys());
        let mut rows = vec![header(&units, &["quota"])];
        rows[0].extend(["denials", "since", "until"].map(String::from));
        for part in &self.quotas {
            let mut cells = row(&units, [text(&part.quota)], &part.counts);
            cells.extend([
                part.counts.denials.to_string(),
                self.since.to_string(),
                self.until.to_string(),
            ]);
            rows.push(cells);
        }
        finish(rows, self.incomplete.iter().copied())
    }
}

/// Adds the column `incomplete`, and joins the cells.
fn finish(mut rows: Vec<Vec<String>>, gaps: impl IntoIterator<Item = UsageGap>) -> String {
    let gaps = Vec::from_iter(gaps.into_iter().map(UsageGap::as_str)).join(" ");
    for (position, row) in rows.iter_mut().enumerate() {
        row.push(if position == 0 { "incomplete" } else { &gaps }.to_owned());
    }
    rows.iter().map(|row| row.join(",") + "\r\n").collect()
}

fn header(units: &Units<'_>, first: &[&str]) -> Vec<String> {
    let mut header: Vec<String> = first.iter().map(|it| (*it).to_owned()).collect();
    header.push("starts".into());
    header.extend(units.iter().map(|it| format!("units:{it}")));
    let rest = [
        "failures",
        "throttles",
        "backoffs",
        "wait_mean_ms",
        "wait_max_ms",
    ];
    header.extend(rest.map(String::from));
    header
}

fn row<const N: usize>(units: &Units<'_>, first: [String; N], counts: &UsageCounts) -> Vec<String> {
    let units = units
        .iter()
        .map(|unit| counts.units.get(*unit).copied().unwrap_or(0));
    let numbers = [counts.starts].into_iter().chain(units).chain([
        counts.failures,
        counts.throttles,
        counts.backoffs,
        counts.wait_mean_ms,
        counts.wait_max_ms,
    ]);
    first
        .into_iter()
        .chain(numbers.map(|it| it.to_string()))
        .collect()
}

/// Quotes a name. An apostrophe precedes one that a spreadsheet might read as a formula, number,
/// date or boolean.
fn text(name: &str) -> String {
    let lower = name.to_lowercase();
    let is_date = MONTHS.iter().any(|month| lower.starts_with(month))
        && lower.ends_with(|last: char| last.is_ascii_digit());
    let is_plain = name.starts_with(char::is_alphabetic)
        && !is_date
        && !matches!(lower.trim_end(), "true" | "false");
    let mark = if is_plain { "" } else { "'" };
    format!("\"{mark}{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        for name in [
            "=1+1", "+1", "-1", "@x", " =x", "＝x", "007", "1e5", "TRUE", "Sept2", "'a",
        ] {
            assert_eq!(text(name), format!("\"'{name}\""));
        }
        assert_eq!(text("marketing"), "\"marketing\"");
        assert_eq!(text("é,\"=x\""), "\"é,\"\"=x\"\"\"");
    }
}
