//! Converts the graph of an xyOps workflow.

use fermata_api::bounds::NODES_MAX;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::ProblemDetails;
use serde_json::Value;

use super::convert::{APPROVAL, Converter, is_used, name, object, objects, take, text};
use super::input::{Input, Object, problem};
use super::limits::replace;
use super::precedence::Levels;
use super::wires::{self, Order, Wire, data_text, describe, is_disabled_action, is_join, is_step};

/// Bounds the nodes and wires, whose comparison takes quadratic time. Each step may have several limits.
const GRAPH_ITEMS_MAX: usize = 16 * NODES_MAX;

/// An event that serves only one node.
pub(super) struct StepEvent {
    pub(super) id: String,
    pub(super) node: String,
    /// A job node's data, or a copy of the xyOps event that an event node runs.
    pub(super) source: Object,
    pub(super) is_copy: bool,
    /// The limits that are wired to the node.
    pub(super) limits: Vec<Object>,
}

impl Converter {
    /// Returns the workflow's `nodes`, and its `run` if the cluster is to run it and can.
    pub(super) fn workflow(
        &mut self,
        id: &str,
        mut graph: Object,
        params: &Object,
        input: &Input,
    ) -> Result<Object, ProblemDetails> {
        let (all, links) = (
            objects(&mut graph, "nodes")?,
            objects(&mut graph, "connections")?,
        );
        if all.len().max(links.len()) > GRAPH_ITEMS_MAX {
            let detail =
                format!("expected at most {GRAPH_ITEMS_MAX} nodes and as many connections");
            return Err(problem("workflow", detail));
        }
        let find = |id: &str| all.iter().find(|node| text(node, "id") == id);
        let wires = links.iter().filter_map(|link| {
            Some(Wire {
                source: find(text(link, "source"))?,
                dest: find(text(link, "dest")).filter(|node| !is_disabled_action(node))?,
                condition: text(link, "condition"),
            })
        });
        let (attached, flow): (Vec<_>, Vec<_>) =
            wires.partition(|wire| is_step(wire.source) && text(wire.dest, "type") == "limit");
        let order = self.order(&all, &flow, input);
        let mut nodes = Vec::new();
        for node in &all {
            if is_step(node) {
                let own = attached.iter().filter(|wire| wire.source == node);
                let limits = own.map(|wire| data(wire.dest)).collect::<Result<_, _>>()?;
                let mut converted = self.node(id, node, limits, order.as_ref(), input)?;
                if order.is_some() {
                    keep_event_params(&mut converted, data_text(node, "event"), params, input);
                }
                nodes.push(converted);
            } else if flow.iter().any(|wire| wire.dest == node)
                && !(is_join(node) && order.is_some())
            {
                self.drop_node(node);
            }
        }
        self.drop_rest("workflow.", &graph);
        let mut fields = Object::from_iter([("nodes".to_owned(), nodes.into())]);
        if order.is_some() {
            fields.insert("run".into(), "cluster".into());
            // xyOps counts a step in its node, whatever limits its event has.
            fields.insert("node_pools".into(), true.into());
            if !params.is_empty() {
                let warning = "its params now also reach each step that has none of the same name, and \
                               those of a submission override the params of a step's event";
                self.warnings.push(warning.to_owned());
            }
        }
        Ok(fields)
    }

    fn order<'a>(
        &mut self,
        nodes: &'a [Object],
        flow: &[Wire<'a>],
        input: &Input,
    ) -> Option<Order<'a>> {
        let order = match wires::order(nodes, flow, input) {
            Ok(_) if !nodes.iter().any(is_step) => Err("it has no steps".to_owned()),
            order => order,
        };
        let warning = match order {
            Ok(order) if self.runs_in_cluster => return Some(order),
            Ok(_) => "your code must submit its steps; add --run cluster to let the cluster do so"
                .to_owned(),
            Err(cause) => {
                format!("dropped the connections, so a script must submit its steps: {cause}")
            }
        };
        self.warnings.push(warning);
        None
    }

    fn drop_node(&mut self, node: &Object) {
        if text(node, "type") == "action" && data_text(node, "type") == "suspend" {
            self.warnings
                .push(format!("dropped the {}: {APPROVAL}", describe(node)));
        } else {
            self.dropped.push(describe(node));
        }
    }

    fn node(
        &mut self,
        workflow: &str,
        source: &Object,
        limits: Vec<Object>,
        order: Option<&Order<'_>>,
        input: &Input,
    ) -> Result<Object, ProblemDetails> {
        let (id, mut data) = (text(source, "id"), data(source)?);
        let prefix = format!("nodes.{}.", excerpt(id));
        let mut node = Object::from_iter([("id".to_owned(), id.into())]);
        let title = data.remove("label").filter(is_used);
        node.extend(title.clone().map(|title| ("title".to_owned(), title)));
        // On the node, they override the workflow's, which xyOps keeps apart from a step's.
        if order.is_some() {
            node.extend(data.remove_entry("params").filter(|(_, it)| is_used(it)));
            self.warn_of_overrides(&prefix, &node);
        }
        let own_id = format!("{workflow}.{id}");
        let is_job_node = text(source, "type") == "job";
        let (levels, own_event) = if is_job_node {
            // Only an event has a category.
            data.insert("id".into(), own_id.as_str().into());
            data.extend(title.map(|title| ("title".to_owned(), title)));
            data.remove("type");
            // xyOps takes a job node's limits only from its wires.
            let ignored = take(&mut data, &["limits"]);
            self.drop_rest(&prefix, &ignored);
            (Levels::of(&data, &limits, input), Some(data))
        } else {
            node.extend(take(&mut data, &["event"]));
            node.extend(data.remove_entry("targets").filter(|(_, it)| is_used(it)));
            self.drop_rest(&prefix, &data);
            self.event_node(&prefix, node.get("event"), &own_id, &limits, input)
        };
        if let Some(source) = own_event {
            node.insert("event".into(), own_id.as_str().into());
            self.step_events.push(StepEvent {
                id: own_id,
                node: id.to_owned(),
                source,
                is_copy: !is_job_node,
                limits: limits.clone(),
            });
        }
        if let Some(after) = order.and_then(|order| order.get(id)) {
            node.insert("after".into(), after.iter().copied().collect());
        }
        let mut limits = self.limits(&prefix, limits);
        replace(&mut limits, levels.node_time_limit());
        let owner = format!("{workflow}:{id}");
        node.insert("limits".into(), self.with_daily_rate(&owner, limits)?);
        Ok(node)
    }

    /// Returns the step's limits, and a copy of its event if it cannot get them from the original.
    fn event_node(
        &mut self,
        prefix: &str,
        event: Option<&Value>,
        copy_id: &str,
        limits: &[Object],
        input: &Input,
    ) -> (Levels, Option<Object>) {
        let named = event.map_or_default(name);
        let Some(item) = event.and_then(|id| input.events.get(id.as_str()?)) else {
            if event.is_some() {
                let lost = if limits.is_empty() {
                    ""
                } else {
                    ", so its own limits override the node's, and the duration of the node's queue is dropped"
                };
                (self.warnings).push(format!("{prefix}event {named} is not in the input{lost}"));
            }
            return (Levels::of(&Object::new(), limits, input), None);
        };
        let levels = Levels::of(&item.fields, limits, input);
        let of_event = Vec::from_iter(levels.without_node().losses());
        let losses = levels.losses().filter(|it| !of_event.contains(it));
        (self.warnings).extend(losses.map(|loss| format!("{prefix}limits: {loss}")));
        if levels.fits_shared_event() {
            return (levels, None);
        }
        if text(&item.fields, "type") == "workflow" {
            self.warnings.push(format!(
                "{prefix}limits: the limits and queue timeout of workflow {named} override the node's"
            ));
            return (levels, None);
        }
        self.warnings.push(format!(
            "{prefix}event is now {}, a copy of {named}, because a node cannot override its event's \
             limits or queue timeout; edit, pause and disable them together",
            excerpt(copy_id)
        ));
        let mut copy = item.fields.clone();
        copy.remove("triggers");
        (levels, Some(copy))
    }
}

fn data(node: &Object) -> Result<Object, ProblemDetails> {
    object(node.get("data").cloned(), "workflow.nodes.data")
}

/// Copies to a node those params of its event that the workflow's would override.
fn keep_event_params(node: &mut Object, event: &str, of_workflow: &Object, input: &Input) {
    let event = input.events.get(event);
    let of_event = event.and_then(|it| it.fields.get("params")?.as_object());
    for (name, value) in of_event.into_iter().flatten() {
        if of_workflow.contains_key(name)
            && let Value::Object(own) = node.entry("params").or_insert(Object::new().into())
        {
            own.entry(name).or_insert(value.clone());
        }
    }
}

/// The IDs of the nodes from which a wire leads.
pub(super) fn wired_nodes(graph: &Object) -> Vec<String> {
    let links = graph.get("connections").and_then(Value::as_array);
    let sources = links
        .into_iter()
        .flatten()
        .filter_map(|link| link.get("source")?.as_str());
    sources.map(str::to_owned).collect()
}
