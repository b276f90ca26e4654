//! Finds the quota of an event, which a capacity key of the same name stands for (S80).

use std::collections::BTreeSet;

use fermata_api::limits::Limit;
use fermata_client::{Client, ClientError};

use crate::commands::export::for_each_quota;
use crate::commands::impact::unless_refused;
use crate::output::printer::Format;

/// The names of the quotas that the key may read.
#[derive(Default)]
pub(super) struct Quotas(BTreeSet<String>);

impl Quotas {
    /// Only text output needs them.
    pub(super) async fn read(client: &Client, format: Format) -> Result<Self, ClientError> {
        let mut names = BTreeSet::new();
        if format == Format::Text {
            unless_refused(for_each_quota(client, |quota| names.extend(quota.name)).await)?;
        }
        Ok(Self(names))
    }

    pub(super) fn of<'a>(&self, named: Option<&'a str>, limits: &'a [Limit]) -> Option<&'a str> {
        let first = limits.iter().find_map(|limit| match limit {
            Limit::Job(limit) if limit.enabled => Some(limit),
            _ => None,
        });
        named.or_else(|| {
            first?
                .cap_key
                .as_deref()
                .filter(|key| self.0.contains(*key))
        })
    }
}
