//! The order of a workflow's steps, and their parameters (S206).

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::definitions::{Event, EventKind, NODES_MAX, Node};
use crate::model::limits::InvalidField;
use crate::model::validation::check_params;

/// Maximum size of the parameters of all nodes together, in bytes. Each run keeps a copy.
pub const NODE_PARAMS_BYTES_MAX: usize = 256 << 10;

/// What `run: cluster` adds to a workflow's nodes, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Graph {
    /// One for each node of the workflow.
    pub nodes: Vec<GraphNode>,
}

/// A node's place in the graph, and its parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GraphNode {
    /// The positions of the nodes whose steps must succeed first.
    pub after: Vec<u16>,
    /// Raw JSON.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
}

impl Graph {
    /// Validates the graph of a valid event.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self, event: &Event, params_bytes_max: u32) -> Result<(), InvalidField> {
        if event.kind != EventKind::Workflow {
            let allowed = "no value unless type is workflow";
            return Err(InvalidField::new("run", "`cluster`", allowed));
        }
        if event.on_start.is_some() {
            let allowed = "no value with `run: cluster`, because the run has no executor to wait for it; \
                           put it on a step's event";
            return Err(InvalidField::new("on_start", "a start action", allowed));
        }
        if event.nodes.is_empty() || event.nodes.len() != self.nodes.len() {
            let given = format!("{} nodes", event.nodes.len());
            let allowed = "one for each step, and at least one, with `run: cluster`";
            return Err(InvalidField::new("nodes", given, allowed));
        }
        for (at, node) in self.nodes.iter().enumerate() {
            check_event(&event.nodes[at], event)
                .and_then(|()| node.check_after(&event.nodes))
                .and_then(|()| check_params(node.params.as_deref(), params_bytes_max))
                .map_err(|error| error.under(&format!("nodes[{at}]")))?;
        }
        if self.params_bytes() > NODE_PARAMS_BYTES_MAX {
            let given = format!("{} bytes of params", self.params_bytes());
            let allowed = format!("at most {NODE_PARAMS_BYTES_MAX} bytes in all nodes together");
            return Err(InvalidField::new("nodes", given, allowed));
        }
        self.sort().map(drop).map_err(|cycle| {
            let ids = Vec::from_iter(cycle.iter().map(|at| &*event.nodes[*at].id));
            let given = format!("the cycle {}", ids.join(" after "));
            let field = format!("nodes[{}].after", cycle[0]);
            InvalidField::new(field, given, "nodes that do not come after this one")
        })
    }

    /// The positions of the nodes, each after its predecessors and otherwise as they are listed.
    #[must_use]
    pub fn order(&self) -> Vec<usize> {
        self.sort().unwrap_or_default()
    }

    /// The nodes before one, each once. The search goes on through those that it may pass.
    pub fn ancestors(
        &self,
        node: usize,
        is_passed: impl Fn(usize) -> bool,
    ) -> impl Iterator<Item = usize> {
        let mut is_seen = [false; NODES_MAX];
        let (mut before, mut passed) = (self.nodes[node].after.iter(), Vec::<usize>::new());
        core::iter::from_fn(move || {
            loop {
                let Some(at) = before.next().map(|at| usize::from(*at)) else {
                    before = self.nodes[passed.pop()?].after.iter();
                    continue;
                };
                if !core::mem::replace(&mut is_seen[at], true) {
                    passed.extend(is_passed(at).then_some(at));
                    return Some(at);
                }
            }
        })
    }

    /// The error is a cycle, which ends with its first node.
    fn sort(&self) -> Result<Vec<usize>, Vec<usize>> {
        let (mut order, mut is_sorted) = (Vec::new(), alloc::vec![false; self.nodes.len()]);
        for first in 0..self.nodes.len() {
            let mut path = Vec::from_iter(Some(first).filter(|at| !is_sorted[*at]));
            while let Some(&at) = path.last() {
                let Some(next) = self.nodes[at].predecessors().find(|it| !is_sorted[*it]) else {
                    is_sorted[at] = true;
                    order.extend(path.pop());
                    continue;
                };
                let repeated = path.iter().position(|it| *it == next);
                path.push(next);
                if let Some(start) = repeated {
                    return Err(path.split_off(start));
                }
            }
        }
        Ok(order)
    }

    pub(crate) fn params_bytes(&self) -> usize {
        let params = self.nodes.iter().filter_map(|node| node.params.as_deref());
        params.map(<[u8]>::len).sum()
    }

    /// The error for a step whose event is a workflow.
    pub(crate) fn nested_workflow(event: &str) -> InvalidField {
        let allowed = "an event that is not a workflow, because a worker must run the step";
        InvalidField::new("event", format!("the workflow \"{event}\""), allowed)
    }
}

impl GraphNode {
    /// The positions in `after`.
    pub fn predecessors(&self) -> impl Iterator<Item = usize> {
        self.after.iter().copied().map(usize::from)
    }

    fn check_after(&self, nodes: &[Node]) -> Result<(), InvalidField> {
        let mut is_listed = alloc::vec![false; nodes.len()];
        for at in self.predecessors() {
            let given = match nodes.get(at) {
                Some(node) if is_listed[at] => format!("\"{}\" twice", node.id),
                Some(_) => {
                    is_listed[at] = true;
                    continue;
                }
                None => format!("position {at}"),
            };
            let allowed = "nodes of this workflow, each at most once";
            return Err(InvalidField::new("after", given, allowed));
        }
        Ok(())
    }
}

fn check_event(node: &Node, workflow: &Event) -> Result<(), InvalidField> {
    match &node.event {
        None => {
            let allowed = "the event to run, because the workflow has `run: cluster`";
            Err(InvalidField::new("event", "no value", allowed))
        }
        Some(event) if *event == workflow.id => Err(Graph::nested_workflow(event)),
        Some(_) => Ok(()),
    }
}
