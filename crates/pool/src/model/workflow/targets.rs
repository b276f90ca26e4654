//! The targets of a workflow's nodes, which take the place of their events' (S237).

use alloc::boxed::Box;
use alloc::format;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::Event;
use crate::model::limits::InvalidField;
use crate::model::validation::check_targets;

/// `workflow` has the attributes of a workflow or of its job. Empty if the node has no targets.
#[must_use]
pub fn targets_of_node(workflow: &[Attribute], position: usize) -> &[Box<str>] {
    let targets = find_attribute!(workflow, NodeTargets).and_then(|lists| lists.get(position));
    targets.map_or(&[], |list| list)
}

/// Validates the targets that an event's attributes give its nodes.
///
/// # Errors
/// Returns the first invalid field.
pub fn check_node_targets(event: &Event, attributes: &[Attribute]) -> Result<(), InvalidField> {
    let Some(lists) = find_attribute!(attributes, NodeTargets) else {
        return Ok(());
    };
    if lists.len() != event.nodes.len() {
        let given = format!("{} lists of targets", lists.len());
        return Err(InvalidField::new("nodes", given, "one for each node"));
    }
    let mut lists = lists.iter().enumerate();
    lists.try_for_each(|(at, list)| check_targets(&format!("nodes[{at}].targets"), list))
}
