//! Converts the graph of a workflow, and merges the params of its steps (S206, S207).

use std::collections::BTreeMap;
use std::sync::Arc;

use fermata_api::events::{EventDefinition, NodeDefinition};
use fermata_api::workflows::Runner;
use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::limits::InvalidField;
use fermata_pool::workflow::{Graph, GraphNode, StepId, targets_of_node};
use serde_json::value::RawValue;

use super::to_api;

/// The attribute of an event with `run: cluster`.
pub(super) fn graph(body: &EventDefinition) -> Result<Option<Attribute>, InvalidField> {
    let is_cluster = body.run == Some(Runner::Cluster);
    let mut graph = Graph::default();
    for (at, node) in body.nodes.iter().enumerate() {
        let in_node = |error: InvalidField| error.under(&format!("nodes[{at}]"));
        if is_cluster {
            (graph.nodes).push(graph_node(node, &body.nodes).map_err(in_node)?);
        } else {
            check_script_node(node).map_err(in_node)?;
        }
    }
    Ok(is_cluster.then(|| Attribute::Graph(Arc::new(graph))))
}

/// The steps that a script submits are in their nodes' pools anyway.
pub(super) fn node_pools(body: &EventDefinition) -> Result<Option<Attribute>, InvalidField> {
    if body.node_pools && body.run != Some(Runner::Cluster) {
        let allowed = "no value unless the workflow has `run: cluster`";
        return Err(InvalidField::new("node_pools", true, allowed));
    }
    Ok(body.node_pools.then_some(Attribute::NodePools))
}

/// `None` unless a node has `always`.
pub(super) fn always(body: &EventDefinition) -> Option<Attribute> {
    let nodes = (0..).zip(&body.nodes).filter(|(_, node)| node.always);
    let positions = Vec::from_iter(nodes.map(|(position, _)| position));
    (!positions.is_empty()).then(|| Attribute::Always(positions.into()))
}

/// `None` unless a node has targets.
pub(super) fn node_targets(body: &EventDefinition) -> Option<Attribute> {
    let list = |node: &NodeDefinition| node.targets.iter().map(|it| Box::from(&**it)).collect();
    let is_used = body.nodes.iter().any(|node| !node.targets.is_empty());
    is_used.then(|| Attribute::NodeTargets(body.nodes.iter().map(list).collect()))
}

fn check_script_node(node: &NodeDefinition) -> Result<(), InvalidField> {
    let fields = [
        ("after", !node.after.is_empty()),
        ("always", node.always),
        ("params", node.params.is_some()),
    ];
    if let Some((field, _)) = fields.into_iter().find(|(_, is_set)| *is_set) {
        let allowed = "no value unless the workflow has `run: cluster`";
        return Err(InvalidField::new(field, "a value", allowed));
    }
    Ok(())
}

fn graph_node(node: &NodeDefinition, nodes: &[NodeDefinition]) -> Result<GraphNode, InvalidField> {
    let mut converted = GraphNode::default();
    for id in &node.after {
        let position = (0..).zip(nodes).find(|(_, it)| it.id == *id);
        let (position, _) = position.ok_or_else(|| {
            let given = format!("the unknown node {:?}", fermata_api::excerpt::excerpt(id));
            InvalidField::new("after", given, "IDs of this workflow's nodes")
        })?;
        converted.after.push(position);
    }
    converted.params = (node.params.as_ref()).map(|it| it.as_json().as_bytes().into());
    Ok(converted)
}

/// Adds what the attributes of a workflow say.
pub(super) fn show(attributes: &[Attribute], shown: &mut EventDefinition) {
    for (at, node) in shown.nodes.iter_mut().enumerate() {
        let targets = targets_of_node(attributes, at);
        node.targets = targets.iter().map(ToString::to_string).collect();
    }
    let Some(graph) = find_attribute!(attributes, Graph) else {
        return;
    };
    shown.node_pools = attributes.contains(&Attribute::NodePools);
    let ids = Vec::from_iter(shown.nodes.iter().map(|node| node.id.clone()));
    shown.run = Some(Runner::Cluster);
    let always = find_attribute!(attributes, Always).map_or(&[][..], |positions| positions);
    for ((shown, node), position) in shown.nodes.iter_mut().zip(&graph.nodes).zip(0..) {
        shown.always = always.contains(&position);
        shown.after = node.predecessors().map(|at| ids[at].clone()).collect();
        shown.params = node.params.as_deref().and_then(to_api::params);
    }
}

/// `None` if the step's event is the only source, so that its jobs share one copy.
pub(crate) fn step_params(state: &ClusterState, step: StepId) -> Option<Box<[u8]>> {
    let [event, workflow, node] = state.step_params(step);
    workflow.or(node)?;
    let sources = [event, workflow, node].into_iter().flatten();
    sources
        .map(Box::from)
        .reduce(|earlier, later| merge(&earlier, &later).unwrap_or(later))
}

/// The fields of both, if both are objects. Raw values keep the digits of numbers.
fn merge(earlier: &[u8], later: &[u8]) -> Option<Box<[u8]>> {
    let fields = |json| serde_json::from_slice::<BTreeMap<String, &RawValue>>(json).ok();
    let mut merged = fields(earlier)?;
    merged.extend(fields(later)?);
    Some(serde_json::to_vec(&merged).ok()?.into())
}
