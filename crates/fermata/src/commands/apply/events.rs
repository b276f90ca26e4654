//! Checks the steps of workflows, replaces events entirely, and prints their warnings.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use fermata_api::events::{EventDefinition, EventType};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::workflows::Runner;
use fermata_client::{Client, ClientError};

use super::plan::found;
use crate::config::definitions::{Definition, Entry};
use crate::output::logging::warn;
use crate::output::printer::Format;

/// Whether the event's warnings can depend on other events.
fn may_refer_to_others(event: &EventDefinition) -> bool {
    let texts = [&event.time_zone, &event.notify, &event.owner, &event.tenant];
    event.run.is_some() || event.schedule.is_some() || texts.into_iter().any(Option::is_some)
}

/// The position and event of each step that the cluster would submit.
fn steps(definition: &Definition) -> impl Iterator<Item = (usize, &String)> {
    let nodes = match definition {
        Definition::Event(event) if event.run == Some(Runner::Cluster) => &event.nodes[..],
        _ => &[],
    };
    let nodes = nodes.iter().enumerate();
    nodes.filter_map(|(index, node)| Some((index, node.event.as_ref()?)))
}

/// The steps' events that will be workflows once the files are applied.
pub(super) async fn workflows_among_steps(
    client: &Client,
    entries: &[Entry],
) -> Result<BTreeSet<String>, ClientError> {
    let types = BTreeMap::from_iter(entries.iter().filter_map(|entry| match &entry.definition {
        Definition::Event(event) => Some((event.id.as_ref()?, event.r#type)),
        _ => None,
    }));
    let all_steps = entries.iter().flat_map(|entry| steps(&entry.definition));
    let mut workflows = BTreeSet::new();
    for id in BTreeSet::from_iter(all_steps.map(|(_, event)| event)) {
        let event_type = match types.get(id) {
            Some(given) => Some(*given),
            None => found(client.get_event(id).await)?.map(|event| event.r#type),
        };
        workflows.extend((event_type == Some(EventType::Workflow)).then(|| id.clone()));
    }
    Ok(workflows)
}

/// The cluster would notice only in the middle of the writes, or not at all if the inner workflow comes later.
pub(super) fn check_steps(
    definition: &Definition,
    workflows: &BTreeSet<String>,
) -> Result<(), ProblemDetails> {
    let nested = steps(definition).find(|(_, event)| workflows.contains(*event));
    nested.map_or(Ok(()), |(index, event)| {
        let detail = format!("{event:?} is a workflow, but a worker must run each step");
        let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
        Err(problem.with_field(format!("nodes[{index}].event")))
    })
}

pub(crate) struct EventWriter<'a> {
    client: &'a Client,
    format: Format,
    /// The events whose warnings a later write may settle, as by creating their `notify` target.
    deferred: RefCell<Vec<String>>,
}

impl<'a> EventWriter<'a> {
    pub(crate) fn new(client: &'a Client, format: Format) -> Self {
        Self {
            client,
            format,
            deferred: RefCell::default(),
        }
    }

    pub(crate) async fn replace(
        &self,
        id: &str,
        mut event: EventDefinition,
        keeps_enabled: bool,
    ) -> Result<EventDefinition, ClientError> {
        // The cluster keeps some omitted fields unless they are null.
        event.remove_absent_fields();
        let stored = if keeps_enabled {
            self.client.save_event_keeping_enabled(id, &event).await?
        } else {
            self.client.save_event(id, &event).await?
        };
        if !stored.warnings.is_empty() && may_refer_to_others(&stored) {
            self.deferred.borrow_mut().push(id.to_owned());
        } else {
            self.print(id, &stored.warnings);
        }
        Ok(stored)
    }

    /// Prints the deferred warnings that still hold.
    pub(crate) async fn finish(&self) -> Result<(), ClientError> {
        for id in self.deferred.take() {
            if let Some(event) = found(self.client.get_event_with_status(&id).await)? {
                self.print(&id, &event.warnings);
            }
        }
        Ok(())
    }

    fn print(&self, id: &str, warnings: &[String]) {
        for warning in warnings {
            warn(self.format, &format!("event {id}: {warning}"));
        }
    }
}
