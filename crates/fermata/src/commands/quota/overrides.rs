//! Finds and describes the overrides of quotas, which take precedence over their definitions (S82).

use std::collections::BTreeMap;

use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::pools::OverrideView;
use fermata_api::query::PageQuery;
use fermata_api::quota_controls::LimitOverride;
use fermata_client::{Client, ClientError};
use fermata_ids as ids;
use fermata_ids::amount::number;

use crate::commands::impact::unless_refused;
use crate::config::quota_rate::format_rate_name;
use crate::text::printable;

/// The overrides of pools and quota windows, by the name of the quota that they would affect.
#[derive(Default)]
pub(super) struct Overrides(BTreeMap<String, Vec<OverrideView>>);

impl Overrides {
    /// Finds none if the key may not list overrides.
    pub(super) async fn read(client: &Client) -> Result<Self, ClientError> {
        let mut found = Self::default();
        let mut query = PageQuery {
            limit: Some(PAGE_ITEMS_MAX),
            ..PageQuery::default()
        };
        while let Some(page) = unless_refused(client.overrides(&query).await)? {
            for view in page.items {
                if let Some(name) = quota_name(&view.id) {
                    found.0.entry(name).or_default().push(view);
                }
            }
            query.after = page.after;
            if query.after.is_none() {
                break;
            }
        }
        Ok(found)
    }

    /// One line for each overridden limit of a quota.
    pub(super) async fn describe(
        &self,
        client: &Client,
        quota: &str,
    ) -> Result<Vec<String>, ClientError> {
        let views = self.of(quota);
        if views.is_empty() {
            return Ok(Vec::new());
        }
        Ok(match unless_refused(client.quota_overrides(quota).await)? {
            Some(limits) => limits.items.iter().map(describe).collect(),
            // Isolated keys get only the overrides by window id.
            None => views
                .iter()
                .map(|view| format!("{}: {}", view.id, view.r#override))
                .collect(),
        })
    }

    pub(super) fn of(&self, quota: &str) -> &[OverrideView] {
        self.0.get(quota).map_or(&[], Vec::as_slice)
    }
}

pub(crate) fn subject(quota: &str, tenant: Option<&str>) -> String {
    let tenant = tenant.map(|tenant| format!("tenant {tenant} of "));
    printable(&format!("{}quota {quota}", tenant.unwrap_or_default())).into_owned()
}

/// The limit, its defined value, the value in effect, and the override's end, author and note.
pub(crate) fn describe(limit: &LimitOverride) -> String {
    let unit = limit.rate.as_ref().map_or("", |rate| &rate.unit);
    let defined = limit
        .defined
        .map_or("none".to_owned(), |value| number(unit, value));
    let end = limit
        .expires_at
        .map_or("it is cleared".to_owned(), |at| at.to_string());
    let parts = [
        Some(
            limit
                .rate
                .as_ref()
                .map_or("max".to_owned(), format_rate_name),
        ),
        limit.tenant.as_ref().map(|tenant| format!(" of {tenant}")),
        Some(format!(": {defined} -> {}", number(unit, limit.value))),
        limit.window_s.map(|seconds| format!(" per {seconds} s")),
        Some(format!(" until {end}")),
        limit.author.as_ref().map(|author| format!(", by {author}")),
        limit.note.as_ref().map(|note| format!(" ({note})")),
    ];
    printable(&String::from_iter(parts.into_iter().flatten())).into_owned()
}

/// The name in a pool or window id (S78).
pub(crate) fn quota_name(id: &str) -> Option<String> {
    match ids::split(id)? {
        (ids::CAPACITY, name) => Some(name.to_owned()),
        (ids::QUOTA_RATE, rest) => Some(ids::split_quota_rate(rest)?.0.into_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_name_their_quota() {
        for (id, name) in [
            ("cap:a/b%2F", Some("a/b%2F")),
            ("quota:a%2Fb%25/tokens/60s/acme", Some("a/b%")),
            ("rate:a", None),
        ] {
            assert_eq!(quota_name(id).as_deref(), name, "{id}");
        }
    }
}
