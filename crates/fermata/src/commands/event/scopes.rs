//! The quotas and pauses that apply to an event, which its own definition does not show.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::events::EventDefinition;
use fermata_api::limits::Limit;
use fermata_api::pauses::PauseView;
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use crate::commands::export::for_each_quota;
use crate::commands::holds::all_pauses;
use crate::commands::impact::unless_refused;

#[derive(Default)]
pub(super) struct Scopes {
    /// The parents of each quota.
    quotas: BTreeMap<String, Vec<String>>,
    /// By scope ID.
    pauses: BTreeMap<String, PauseView>,
}

impl Scopes {
    /// Leaves out what the key may not read.
    pub(super) async fn read(client: &Client) -> Result<Self, ClientError> {
        let mut quotas = BTreeMap::new();
        let listed = for_each_quota(client, |quota| {
            quotas.insert(quota.name.unwrap_or_default(), quota.parents);
        });
        unless_refused(listed.await)?;
        let pauses = all_pauses(client).await?.into_iter();
        Ok(Self {
            quotas,
            pauses: pauses.map(|it| (it.id.clone(), it)).collect(),
        })
    }

    /// The quota that is named, or that has the name of the capacity key (S80).
    pub(super) fn quota<'a>(&self, named: Option<&'a str>, limits: &'a [Limit]) -> Option<&'a str> {
        named.or_else(|| capacity_key(limits).filter(|key| self.quotas.contains_key(*key)))
    }

    /// The event's own pause, then those of its pool, the pool's parent quotas and its buckets.
    pub(super) fn pauses<'a>(&'a self, event: &'a EventDefinition) -> Vec<&'a PauseView> {
        let key = event.quota.as_deref().or(capacity_key(&event.limits));
        let (mut keys, mut unvisited) = (BTreeSet::new(), Vec::from_iter(key));
        while let Some(key) = unvisited.pop() {
            if keys.insert(key) {
                let parents = self.quotas.get(key).into_iter().flatten();
                unvisited.extend(parents.map(String::as_str));
            }
        }
        let pools = keys.into_iter().map(|key| ids::join(ids::CAPACITY, key));
        let buckets = event.limits.iter().filter_map(|limit| match limit {
            Limit::Rate(rate) if rate.enabled => Some(ids::join(ids::RATE, &rate.key)),
            _ => None,
        });
        let shared = pools.chain(buckets).filter_map(|id| self.pauses.get(&id));
        event.pause.iter().chain(shared).collect()
    }
}

fn capacity_key(limits: &[Limit]) -> Option<&str> {
    let first = limits.iter().find_map(|limit| match limit {
        Limit::Job(limit) if limit.enabled => Some(limit),
        _ => None,
    });
    first?.cap_key.as_deref().filter(|key| !key.is_empty())
}
