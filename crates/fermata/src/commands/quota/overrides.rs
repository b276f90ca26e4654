//! Finds the overrides of quotas, which take precedence over their definitions (S82).

use std::collections::BTreeMap;

use fermata_api::bounds::PAGE_ITEMS_MAX;
use fermata_api::pools::OverrideView;
use fermata_api::query::PageQuery;
use fermata_client::{Client, ClientError};

use crate::commands::impact::unless_refused;
use crate::config::scope::ScopeKind;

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

    pub(super) fn of(&self, quota: &str) -> &[OverrideView] {
        self.0.get(quota).map_or(&[], Vec::as_slice)
    }
}

/// The name in a pool or window id (S78).
fn quota_name(id: &str) -> Option<String> {
    let (encoded, _) = match ScopeKind::split(id)? {
        (ScopeKind::Capacity, name) => return Some(name.to_owned()),
        (ScopeKind::QuotaRate, path) => path.split_once('/')?,
        _ => return None,
    };
    let name = percent_encoding::percent_decode_str(encoded).decode_utf8_lossy();
    Some(name.into_owned())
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
