//! Reads the cluster's definitions, and warns about changes that are probably unintended.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::query::PageQuery;
use fermata_api::settings::MemoryBudget;
use fermata_client::{Client, ClientError};

use super::assignments::Assignments;
use super::parents::Parents;
use crate::commands::export::{for_each_item, for_each_quota};
use crate::config::definitions::{Definition, Entry, Keys, Kind, Name};
use crate::output::logging::warn;
use crate::output::printer::Format;

/// What the files need to know about the cluster.
#[derive(Default)]
pub(super) struct Stored {
    /// The definitions that the files replace.
    pub(super) replaced: BTreeMap<Name, Definition>,
    pub(super) categories: BTreeSet<String>,
    pub(super) quotas: BTreeSet<String>,
    pub(super) params_bytes_max: u64,
    keys: Keys,
    /// `None` if they were not read.
    targets: Option<KnownTargets>,
    pub(super) parents: Parents,
    pub(super) assignments: Assignments,
}

impl Stored {
    pub(super) async fn read(client: &Client, entries: &[Entry]) -> Result<Self, ClientError> {
        let names: BTreeSet<_> = entries.iter().map(|it| it.definition.name()).collect();
        let settings = client.settings().await?;
        let mut stored = Self {
            params_bytes_max: settings.params_bytes_max,
            ..Self::default()
        };
        let mut add = |definition: Definition| {
            let name = definition.name();
            stored.parents.add(&definition);
            stored.assignments.add_plans(&definition);
            stored.keys.add_stored(&definition, names.contains(&name));
            match name.kind {
                Kind::Category => stored.categories.extend(name.id.clone()),
                Kind::Quota => stored.quotas.extend(name.id.clone()),
                Kind::Settings
                | Kind::Memory
                | Kind::Retention
                | Kind::Assignment
                | Kind::Event => {}
            }
            if names.contains(&name) {
                stored.replaced.insert(name, definition);
            }
        };
        add(Definition::Settings(settings));
        if names.iter().any(|name| name.kind == Kind::Memory)
            && let Some(bytes) = client.memory().await?.budget_bytes
        {
            add(Definition::Memory(MemoryBudget::new(bytes)));
        }
        if names.iter().any(|name| name.kind == Kind::Retention) {
            add(Definition::Retention(client.retention().await?));
        }
        for_each_quota(client, |it| add(Definition::Quota(Box::new(it)))).await?;
        let categories = async |page: PageQuery| client.categories(&page).await;
        for_each_item(categories, |it| add(Definition::Category(it))).await?;
        let events = async |page: PageQuery| client.list_events(&page).await;
        for_each_item(events, |it| add(Definition::Event(Box::new(it)))).await?;
        if entries
            .iter()
            .any(|it| !targets_of(&it.definition).is_empty())
        {
            stored.targets = Some(KnownTargets::read(client).await?);
        }
        stored.assignments.read(client, entries).await?;
        Ok(stored)
    }

    pub(super) fn warn(&mut self, entries: &[Entry], format: Format) {
        std::mem::take(&mut self.keys).warn(entries, format);
        for Entry { definition, origin } in entries {
            let name = definition.name();
            if let (Definition::Event(new), Some(Definition::Event(old))) =
                (definition, self.replaced.get(&name))
                && new.enabled
                && !old.enabled
                && !origin.omits("enabled")
            {
                let message = format!(
                    "{}: {name} is disabled, and this file enables it; remove `enabled` to \
                     keep it disabled",
                    origin.place
                );
                warn(format, &message);
            }
            for warning in (self.targets.iter()).flat_map(|it| it.warnings(targets_of(definition)))
            {
                warn(format, &format!("{}: {name} {warning}", origin.place));
            }
        }
    }
}

/// The IDs and groups of all workers.
pub(crate) struct KnownTargets(BTreeSet<String>);

impl KnownTargets {
    pub(crate) async fn read(client: &Client) -> Result<Self, ClientError> {
        let mut targets = BTreeSet::new();
        let workers = async |page: PageQuery| client.list_servers(&page).await;
        for_each_item(workers, |it| {
            targets.extend(it.groups.into_iter().chain([it.id]));
        })
        .await?;
        Ok(Self(targets))
    }

    /// Each follows the name of the event.
    pub(crate) fn warnings(&self, targets: &[String]) -> impl Iterator<Item = String> {
        let unknown = targets.iter().filter(|it| !self.0.contains(*it));
        unknown.map(|target| {
            format!(
                "targets {target:?}, but no worker has that ID or group; check its spelling, or \
                 start one with `fermata worker --group`"
            )
        })
    }
}

fn targets_of(definition: &Definition) -> &[String] {
    match definition {
        Definition::Event(event) => &event.targets,
        _ => &[],
    }
}

/// Prints the warnings of `apply`, for a command that makes no plan.
pub(crate) async fn warn_about(
    client: &Client,
    entries: &[Entry],
    format: Format,
) -> Result<(), ClientError> {
    let mut stored = match Stored::read(client, entries).await {
        Err(error) if error.is_refused() => Stored::default(),
        stored => stored?,
    };
    stored.warn(entries, format);
    Ok(())
}
