//! Writes the file from which a step's command reads the earlier steps of its run (S245).
//!
//! Every field is present, if only as null, so that scripts need no checks for missing keys.

use std::io::{self, BufWriter, Write};

use fermata_api::children::ChildCounts;
use fermata_api::jobs::{Job, JobResult};
use fermata_api::params::Params;
use fermata_api::workflows::StepState;
use fermata_client::worker::{Run, RunError};
use serde::Serialize;

use crate::process::private_file::{PrivatePath, open};

#[derive(Debug, thiserror::Error)]
pub(super) enum StepsError {
    #[error("cannot read its earlier steps: {0}")]
    Read(#[from] RunError),
    #[error("cannot write the file of its earlier steps: {0}")]
    Write(#[from] io::Error),
}

/// A step without its children.
#[derive(Serialize)]
struct Step {
    result: StepState,
    job: Option<String>,
    error: Option<String>,
    value: Option<Params>,
    value_error: Option<String>,
    child_counts: Option<ChildCounts>,
}

#[derive(Serialize)]
struct Child {
    succeeded: bool,
    id: String,
    event: Option<String>,
    tenant: Option<String>,
    params: Option<Params>,
    result: Option<JobResult>,
    error: Option<String>,
    value: Option<Params>,
    value_error: Option<String>,
}

/// Writes page by page, because the values of all children may not fit into memory.
pub(super) async fn write(run: &Run, path: &PrivatePath) -> Result<(), StepsError> {
    let mut file = BufWriter::new(open(path.as_str(), true)?);
    write!(file, "{{")?;
    for (index, (node, step)) in run.steps().await?.steps.into_iter().enumerate() {
        let mut has_more = step.child_counts.is_some();
        let fields = serde_json::to_string(&Step {
            result: step.result,
            job: step.job,
            error: step.error,
            value: step.value,
            value_error: step.value_error,
            child_counts: step.child_counts,
        })
        .map_err(io::Error::from)?;
        let name = serde_json::to_string(&node).map_err(io::Error::from)?;
        let unclosed = &fields[..fields.len() - 1];
        write!(file, "{}{name}:{unclosed},\"children\":[", comma(index))?;
        let (mut after, mut written) = (None, 0);
        while has_more {
            let page = run.step_children(&node, after).await?;
            for child in page.items {
                write!(file, "{}", comma(written))?;
                write_child(&mut file, child)?;
                written += 1;
            }
            has_more = page.after.is_some();
            after = page.after;
        }
        write!(file, "]}}")?;
    }
    writeln!(file, "}}")?;
    Ok(file.flush()?)
}

fn comma(index: usize) -> &'static str {
    if index == 0 { "" } else { "," }
}

fn write_child(file: impl Write, job: Job) -> io::Result<()> {
    let child = Child {
        succeeded: job.has_succeeded(),
        id: job.id,
        event: job.event,
        tenant: job.tenant,
        params: job.params,
        result: job.result,
        error: job.error,
        value: job.value,
        value_error: job.value_error,
    };
    Ok(serde_json::to_writer(file, &child)?)
}
