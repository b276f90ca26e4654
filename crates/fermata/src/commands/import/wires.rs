//! Turns the wires of an xyOps workflow into the `after` lists of its steps, if they mean the same.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::excerpt::excerpt;

use super::convert::{is_set, text};
use super::input::{Input, Object};

/// A connection, with the nodes at its ends.
pub(super) struct Wire<'a> {
    pub(super) source: &'a Object,
    pub(super) dest: &'a Object,
    pub(super) condition: &'a str,
}

/// The predecessors of each step, by node ID.
pub(super) type Order<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub(super) fn is_step(node: &Object) -> bool {
    matches!(text(node, "type"), "event" | "job")
}

pub(super) fn is_join(node: &Object) -> bool {
    text(node, "type") == "controller" && data_text(node, "controller") == "join"
}

pub(super) fn is_disabled_action(node: &Object) -> bool {
    let enabled = node.get("data").and_then(|data| data.get("enabled"));
    text(node, "type") == "action" && enabled.is_some_and(|it| !is_set(it))
}

pub(super) fn data_text<'a>(node: &'a Object, field: &str) -> &'a str {
    let data = node.get("data").and_then(|data| data.as_object());
    data.map_or("", |data| text(data, field))
}

/// Such as `split controller n4`.
pub(super) fn describe(node: &Object) -> String {
    let (kind, id) = (text(node, "type"), excerpt(text(node, "id")));
    match kind {
        "controller" => format!("{} controller {id}", excerpt(data_text(node, "controller"))),
        "action" => format!("{} action {id}", excerpt(data_text(node, "type"))),
        _ => format!("{} node {id}", excerpt(kind)),
    }
}

/// `wires` are those that carry the flow. The error says why only a script can follow them.
pub(super) fn order<'a>(
    nodes: &'a [Object],
    wires: &[Wire<'a>],
    input: &Input,
) -> Result<Order<'a>, String> {
    nodes.iter().try_for_each(|node| check_node(node, input))?;
    wires.iter().try_for_each(check_wire)?;
    let roots = roots(wires)?;
    let mut pending = Vec::new();
    for node in nodes.iter().filter(|node| is_step(node) || is_join(node)) {
        let id = text(node, "id");
        let inputs = wires.iter().filter(|wire| text(wire.dest, "id") == id);
        let sources = inputs.map(|wire| wire.source);
        let sources = Vec::from_iter(sources.filter(|it| text(it, "type") != "trigger"));
        let is_root = roots
            .as_ref()
            .map_or(sources.is_empty(), |it| it.contains(id));
        match sources.len() + usize::from(is_root) {
            0 => return Err(format!("no wire leads to {}", describe(node))),
            2.. if is_step(node) => {
                return Err(format!(
                    "{} runs once for each of its wires",
                    describe(node)
                ));
            }
            _ => pending.push((node, sources)),
        }
    }
    resolve_joins(pending)
}

fn check_node(node: &Object, input: &Input) -> Result<(), String> {
    let event = input.events.get(data_text(node, "event"));
    match text(node, "type") {
        "controller" if !is_join(node) => Err(format!("it has the {}", describe(node))),
        "event" if event.is_some_and(|it| text(&it.fields, "type") == "workflow") => {
            Err(format!("{} runs another workflow", describe(node)))
        }
        _ => Ok(()),
    }
}

fn check_wire(wire: &Wire<'_>) -> Result<(), String> {
    let (source, dest) = (describe(wire.source), describe(wire.dest));
    let is_followed = is_step(wire.dest) || (is_join(wire.dest) && is_step(wire.source));
    if !is_followed {
        Err(format!("{source} is wired to {dest}"))
    } else if is_step(wire.source) && wire.condition != "success" {
        let condition = excerpt(wire.condition);
        Err(format!(
            "{source} is wired to {dest} on \"{condition}\", not on success"
        ))
    } else {
        Ok(())
    }
}

/// The steps that the triggers start, or `None` if no trigger is wired.
fn roots<'a>(wires: &[Wire<'a>]) -> Result<Option<BTreeSet<&'a str>>, String> {
    let mut by_trigger: Order<'a> = BTreeMap::new();
    for wire in wires
        .iter()
        .filter(|it| text(it.source, "type") == "trigger")
    {
        let started = by_trigger.entry(text(wire.source, "id")).or_default();
        started.insert(text(wire.dest, "id"));
    }
    let mut distinct = BTreeSet::from_iter(by_trigger.into_values());
    match distinct.len() {
        0 | 1 => Ok(distinct.pop_first()),
        _ => Err("its triggers start different steps".to_owned()),
    }
}

/// Replaces each join among the sources of a node with the join's own sources.
fn resolve_joins<'a>(mut pending: Vec<(&'a Object, Vec<&'a Object>)>) -> Result<Order<'a>, String> {
    let mut order = Order::new();
    while let Some((first, _)) = pending.first() {
        let is_resolved = |source: &&Object| order.contains_key(text(source, "id"));
        let next = pending
            .iter()
            .position(|(_, sources)| sources.iter().all(is_resolved));
        let next = next.ok_or_else(|| format!("{} is in or behind a loop", describe(first)))?;
        let (node, sources) = pending.remove(next);
        let after = sources
            .into_iter()
            .flat_map(|source| match text(source, "id") {
                join if is_join(source) => order[join].clone(),
                step => BTreeSet::from([step]),
            });
        let after = after.collect();
        order.insert(text(node, "id"), after);
    }
    Ok(order)
}
