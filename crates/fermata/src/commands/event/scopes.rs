//! The quotas, pauses and overrides that apply to an event, which its own definition does not show.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::events::EventDefinition;
use fermata_api::limits::Limit;
use fermata_api::pauses::PauseView;
use fermata_api::pools::Override;
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use crate::commands::export::{all_pages, for_each_quota};
use crate::commands::holds::all_pauses;
use crate::commands::impact::unless_refused;
use crate::output::pauses;

#[derive(Default)]
pub(super) struct Scopes {
    /// The parents of each quota.
    quotas: BTreeMap<String, Vec<String>>,
    /// By scope ID.
    pauses: BTreeMap<String, PauseView>,
    /// The overrides that allow no starts, by scope ID.
    zero_overrides: BTreeMap<String, Override>,
    /// A workflow for each event that is one's step. Read only if an event's own pool has such an override.
    workflows: BTreeMap<String, String>,
}

/// A pause or override that stops an event's jobs.
pub(super) struct Hold {
    pub(super) sentence: String,
    /// Whether the event still runs as a workflow's step, which has a pool of its own (S9).
    pub(super) spares_steps: bool,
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
        let overrides =
            unless_refused(all_pages(async |page| client.overrides(&page).await).await)?;
        let overrides = overrides
            .into_iter()
            .flatten()
            .map(|it| (it.id, it.r#override));
        let zero_overrides = BTreeMap::from_iter(
            overrides.filter(|(_, it)| it.amount == Some(0) || it.count == Some(0)),
        );
        let mut workflows = BTreeMap::new();
        if zero_overrides.keys().any(|id| id.starts_with(ids::EVENT)) {
            let events = all_pages(async |page| client.list_events(&page).await).await;
            for workflow in unless_refused(events)?.into_iter().flatten() {
                let steps = workflow.nodes.into_iter().filter_map(|node| node.event);
                workflows.extend(steps.filter_map(|step| Some((step, workflow.id.clone()?))));
            }
        }
        Ok(Self {
            quotas,
            zero_overrides,
            workflows,
            pauses: pauses.map(|it| (it.id.clone(), it)).collect(),
        })
    }

    /// The quota that is named, or that has the name of the capacity key (S80).
    pub(super) fn quota<'a>(&self, named: Option<&'a str>, limits: &'a [Limit]) -> Option<&'a str> {
        named.or_else(|| capacity_key(limits).filter(|key| self.quotas.contains_key(*key)))
    }

    pub(super) fn holds(&self, event: &EventDefinition) -> Vec<Hold> {
        let shared = self.shared_scopes(event);
        let paused = event
            .pause
            .iter()
            .chain(shared.iter().filter_map(|id| self.pauses.get(id)));
        let paused = paused.map(|pause| Hold {
            sentence: pauses::sentence(pause),
            spares_steps: false,
        });
        let own_pool = event.id.as_ref().filter(|_| pool_key(event).is_none());
        let own_pool = own_pool
            .and_then(|id| self.overridden(&ids::join(ids::EVENT, id), self.workflows.get(id)));
        let shared = shared.iter().filter_map(|id| self.overridden(id, None));
        paused.chain(own_pool).chain(shared).collect()
    }

    /// `workflow` has a step that the scope does not cover.
    fn overridden(&self, id: &str, workflow: Option<&String>) -> Option<Hold> {
        let standing = self.zero_overrides.get(id)?.standing();
        let exception =
            workflow.map(|it| format!(", but the event still runs as a step of workflow {it}"));
        Some(Hold {
            spares_steps: exception.is_some(),
            sentence: format!(
                "an override of {id} allows no starts {standing}{}",
                exception.unwrap_or_default()
            ),
        })
    }

    /// The IDs of the event's shared pool, of that pool's parent quotas and of its buckets.
    fn shared_scopes(&self, event: &EventDefinition) -> Vec<String> {
        let key = pool_key(event);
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
        pools.chain(buckets).collect()
    }
}

fn pool_key(event: &EventDefinition) -> Option<&str> {
    event.quota.as_deref().or(capacity_key(&event.limits))
}

fn capacity_key(limits: &[Limit]) -> Option<&str> {
    let first = limits.iter().find_map(|limit| match limit {
        Limit::Job(limit) if limit.enabled => Some(limit),
        _ => None,
    });
    first?.cap_key.as_deref().filter(|key| !key.is_empty())
}
