//! Warns when an older job of a dedup key may finish after the one that replaced it (S186, S192).

use fermata_pool::ClusterState;
use fermata_pool::job::JobNumber;

/// For the submission of the replacement `id`.
pub(crate) fn of_overlap(state: &ClusterState, id: &str) -> Option<String> {
    let old = state.overlapping_job(id)?;
    let event = state.job(id)?.spec.event.as_deref()?;
    Some(format!(
        "the replaced job \"{old}\" is still running, and may finish after this one; cancel it, or run one \
         job at a time with `fermata event set {event} --max 1`"
    ))
}

/// For the rerun of the job `original`.
pub(crate) fn of_rerun(state: &ClusterState, original: JobNumber) -> Option<String> {
    let newer = state.superseded_by(original)?;
    Some(format!(
        "job \"{newer}\" replaced this dedup key later, so the rerun may undo its work"
    ))
}
