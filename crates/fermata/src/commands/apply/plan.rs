//! Compares definitions with the cluster, and checks the rules that depend on its state.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::events::{EventDefinition, EventType};
use fermata_api::named_quotas::Plan;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::{Client, ClientError};
use serde::Serialize;

use super::events::{check_steps, workflows_among_steps};
use super::stored::Stored;
use crate::config::definitions::{Definition, Entry, Kind, all_valid};
use crate::error::CommandError;
use crate::output::printer::Format;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Created,
    Updated,
    Unchanged,
}

/// Both definitions are without revisions.
pub(super) struct Change {
    pub(super) old: Option<Definition>,
    pub(super) new: Definition,
    pub(super) if_revision: Option<u64>,
    /// Whether the write leaves an event's `enabled` alone, which may have changed since it was read.
    pub(super) keeps_enabled: bool,
    pub(super) outcome: Outcome,
    /// The fields that an update changes.
    pub(super) fields: Vec<String>,
    /// The ancestors that a quota will have.
    pub(super) ancestors: Vec<String>,
    /// The plans that a quota loses only after the assignments have moved their tenants.
    pub(super) outgoing_plans: BTreeMap<String, Plan>,
}

impl Change {
    /// The definition that is stored before the assignments.
    pub(super) fn with_outgoing_plans(&self) -> Definition {
        let mut definition = self.new.clone();
        if let Definition::Quota(quota) = &mut definition {
            quota.plans.extend(self.outgoing_plans.clone());
        }
        definition
    }
}

/// Returns the changes in the order in which they can be written.
pub(super) async fn plan(
    client: &Client,
    mut entries: Vec<Entry>,
    format: Format,
) -> Result<Vec<Change>, CommandError> {
    reject_duplicates(&entries)?;
    let mut stored = Stored::read(client, &entries).await?;
    for entry in &entries {
        stored.parents.add(&entry.definition);
        stored.assignments.add_plans(&entry.definition);
    }
    entries.sort_by_cached_key(|entry| {
        (
            stage(&entry.definition),
            stored.parents.ancestors(&entry.definition).len(),
        )
    });
    stored.warn(&entries, format);
    let workflows = workflows_among_steps(client, &entries).await?;
    let (mut categories, mut params_bytes_max) = (stored.categories, stored.params_bytes_max);
    let mut quotas = stored.quotas;
    let changes = entries.into_iter().map(|entry| {
        let Entry {
            mut definition,
            origin,
        } = entry;
        match &definition {
            Definition::Settings(settings) => params_bytes_max = settings.params_bytes_max,
            Definition::Quota(quota) => quotas.extend(quota.name.clone()),
            Definition::Category(category) => categories.extend(category.id.clone()),
            Definition::Assignment(_)
            | Definition::Event(_)
            | Definition::Memory(_)
            | Definition::Retention(_) => {}
        }
        let old = stored.replaced.remove(&definition.name());
        let old = old.or_else(|| stored.assignments.replaced_by(&definition));
        if let (Definition::Assignment(new), Some(Definition::Assignment(old))) =
            (&mut definition, &old)
        {
            new.keep_omitted(old, |field| origin.omits(field));
        }
        let keeps_enabled = origin.omits("enabled");
        if keeps_enabled
            && let (Definition::Event(event), Some(Definition::Event(old))) =
                (&mut definition, &old)
        {
            event.enabled = old.enabled;
        }
        let change = stored
            .parents
            .check(&definition)
            .and_then(|()| stored.assignments.check(&definition))
            .and_then(|()| check_steps(&definition, &workflows))
            .and_then(|()| compare(old, definition, keeps_enabled));
        let change = change.and_then(|change| match &change.new {
            Definition::Event(event) if change.outcome != Outcome::Unchanged => {
                check_event(event, &categories, params_bytes_max)
                    .and_then(|()| check_quota_fields(event, &quotas))
                    .map(|()| change)
            }
            Definition::Assignment(_) if change.outcome != Outcome::Unchanged => {
                origin.warn_about_nulls(format);
                Ok(change)
            }
            _ => Ok(change),
        });
        let change = change.map(|change| Change {
            ancestors: stored
                .parents
                .ancestors(&change.new)
                .into_iter()
                .cloned()
                .collect(),
            outgoing_plans: stored
                .assignments
                .outgoing_plans(change.old.as_ref(), &change.new),
            ..change
        });
        change.map_err(|problem| origin.rejected(problem))
    });
    all_valid(changes, format)
}

/// A definition relies only on those of earlier stages.
pub(super) fn stage(definition: &Definition) -> (Kind, bool) {
    let is_workflow =
        matches!(definition, Definition::Event(event) if event.r#type == EventType::Workflow);
    (definition.name().kind, is_workflow)
}

fn reject_duplicates(entries: &[Entry]) -> Result<(), CommandError> {
    let mut places = BTreeMap::new();
    for Entry { definition, origin } in entries {
        if let Some(first) = places.insert(definition.name(), &origin.place) {
            let detail = format!("{} is already defined in {first}", definition.name());
            return Err(origin.invalid(ProblemDetails::new(ErrorCode::InvalidRequest, detail)));
        }
    }
    Ok(())
}

pub(crate) fn found<T>(read: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match read {
        Err(error) if error.code().is_some_and(|code| code.status() == 404) => Ok(None),
        read => read.map(Some),
    }
}

fn compare(
    mut old: Option<Definition>,
    mut new: Definition,
    keeps_enabled: bool,
) -> Result<Change, ProblemDetails> {
    let expected = new.replace_revision(None);
    let stored = old
        .as_mut()
        .and_then(|old| old.replace_revision(None))
        .unwrap_or(0);
    let fields = old
        .as_ref()
        .map_or_else(Vec::new, |old| old.changed_fields(&new));
    let outcome = match &old {
        None => Outcome::Created,
        Some(_) if fields.is_empty() => Outcome::Unchanged,
        Some(_) => Outcome::Updated,
    };
    // A revision protects a stored edit. At revision 0 there is none to lose.
    if let Some(expected) = expected
        && outcome == Outcome::Updated
        && ![0, expected].contains(&stored)
    {
        let detail = format!(
            "{} is at revision {stored}, not {expected}; remove `revision` to overwrite it",
            new.name()
        );
        return Err(ProblemDetails::new(ErrorCode::RevisionConflict, detail).with_field("revision"));
    }
    Ok(Change {
        old,
        new,
        if_revision: expected.map(|_| stored),
        keeps_enabled,
        outcome,
        fields,
        ancestors: Vec::new(),
        outgoing_plans: BTreeMap::new(),
    })
}

fn check_quota_fields(
    event: &EventDefinition,
    quotas: &BTreeSet<String>,
) -> Result<(), ProblemDetails> {
    let nodes = event.nodes.iter().enumerate();
    let of_nodes = nodes.map(|(index, node)| (format!("nodes[{index}].quota"), &node.quota));
    for (field, name) in [("quota".to_owned(), &event.quota)]
        .into_iter()
        .chain(of_nodes)
    {
        if let Some(name) = name.as_ref().filter(|name| !quotas.contains(*name)) {
            let detail = format!("quota {name:?} is neither in the cluster nor in the files");
            return Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field));
        }
    }
    Ok(())
}

fn check_event(
    event: &EventDefinition,
    categories: &BTreeSet<String>,
    params_bytes_max: u64,
) -> Result<(), ProblemDetails> {
    let invalid = |field: &str, detail: String| {
        ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field(field)
    };
    if let Some(id) = &event.category
        && !categories.contains(id)
    {
        let detail = format!("category {id:?} is neither in the cluster nor in the files");
        return Err(invalid("category", detail));
    }
    let nodes = event.nodes.iter().enumerate();
    let of_nodes = nodes.map(|(index, node)| (format!("nodes[{index}].params"), &node.params));
    for (field, params) in [("params".to_owned(), &event.params)]
        .into_iter()
        .chain(of_nodes)
    {
        let bytes = params.as_ref().map_or(0, |it| it.as_json().len());
        if bytes as u64 > params_bytes_max {
            let detail =
                format!("params have {bytes} bytes; params_bytes_max is {params_bytes_max}");
            return Err(invalid(&field, detail));
        }
    }
    Ok(())
}
