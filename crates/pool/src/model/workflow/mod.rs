//! Workflows whose steps the cluster submits (S206–S211). Stored since format 7.
//!
//! A *run* is a job of such a workflow. `apply` keeps the record of its steps, and a task on the leader
//! proposes a [`StepRequest`] for each step that is due, which is accepted only while that is still so.

mod graph;
mod run;
mod targets;

pub use graph::{Graph, GraphNode, NODE_PARAMS_BYTES_MAX};
pub use run::{Always, Run, Step, StepEnd, StepId, StepOutput, StepRequest, StepState};
pub use targets::{check_node_targets, targets_of_node};
