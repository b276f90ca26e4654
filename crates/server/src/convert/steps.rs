//! Shows the steps of a run, and what each waits for (S207).

use fermata_api::children::{StepResult, StepResults};
use fermata_api::jobs::Job;
use fermata_api::problem::ProblemDetails;
use fermata_api::why::{Explanation, GateDetail};
use fermata_api::workflows::{Runner, Step, StepState};
use fermata_pool::ClusterState;
use fermata_pool::attribute::find_attribute;
use fermata_pool::command::{Event, Executor};
use fermata_pool::job::{JobNumber, Note, State};
use fermata_pool::outcome::{Reason, Refusal};
use fermata_pool::query::JobView;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::workflow;

use super::submission::NewJob;
use super::to_api::{text, time};
use super::visibility::Visibility;
use super::{children, pauses, reasons, rejections, why};

/// How many waiting steps of one run get an exact cause, since each costs as much as a `why`.
const EXPLAINED_MAX: usize = 16;

pub(crate) fn runner(view: &JobView<'_>) -> Option<Runner> {
    match view.spec.executor {
        Executor::Cluster => Some(Runner::Cluster),
        _ => (!view.spec.nodes.is_empty()).then_some(Runner::Caller),
    }
}

/// The runner that a new job of this event would have.
pub(super) fn runner_of_event(state: &ClusterState, event: &Event) -> Option<Runner> {
    match state.event_graph(&event.id) {
        Some(_) => Some(Runner::Cluster),
        None => (!event.nodes.is_empty()).then_some(Runner::Caller),
    }
}

fn awaits_rerun(state: &ClusterState, view: &JobView<'_>) -> bool {
    matches!(&view.job.state, State::Ended(end) if end.result != Ok(0))
        && find_attribute!(state.job_attributes(view.number), RetriedAs).is_none()
}

/// The job whose rerun repeats this one: the outermost run or parent of one that did not succeed, or else itself.
pub(crate) fn job_to_rerun<'a>(state: &'a ClusterState, view: &JobView<'a>) -> JobView<'a> {
    let above = state
        .enclosing_jobs(view.number)
        .map_while(|job| state.job_by_number(job));
    let outermost = above.last().filter(|_| awaits_rerun(state, view));
    outermost.unwrap_or(*view)
}

/// Whether it is a worker's job that cannot be rerun, because the script's workflow that gave it its pool has ended.
pub(crate) fn is_step_of_ended_script(state: &ClusterState, view: &JobView<'_>) -> bool {
    let has_ended = |id| state.job_status(id).is_none_or(|status| status.is_final());
    let parent = view.job.parent.as_deref();
    view.spec.executor == Executor::Worker
        && parent.is_some_and(|it| state.step_id(view.number).is_none() && has_ended(&it.job))
}

/// Says why, where the refusal of a submission would name only the missing parent.
pub(crate) fn rerun_refusal(refusal: Refusal) -> ProblemDetails {
    let is_orphan = matches!(refusal, Refusal::UnknownParent { .. });
    let mut problem = rejections::refusal(refusal);
    if is_orphan {
        "a script drove this step's workflow, which has ended; run the script again, or give the workflow \
         `run: cluster`"
            .clone_into(&mut problem.detail);
    }
    problem
}

pub(super) fn rerun_error(state: &ClusterState, view: &JobView<'_>) -> Option<String> {
    let is_in_workflow = view.job.parent.is_some() || runner(view).is_some();
    let is_child = state.parent_of(view.number).is_some();
    if !(is_in_workflow || is_child) || !awaits_rerun(state, view) {
        return None;
    }
    let refusal = NewJob::rerun(state, job_to_rerun(state, view).number, "").err()?;
    Some(rerun_refusal(refusal).detail)
}

/// Empty unless the job is a run.
pub(super) fn of_run(
    cluster_state: &ClusterState,
    view: &JobView<'_>,
    visibility: &Visibility,
) -> Vec<Step> {
    let Some((graph, run)) = cluster_state.workflow_run(view.number) else {
        return Vec::new();
    };
    let nodes = &view.spec.nodes;
    let mut steps = vec![Step::default(); nodes.len()];
    let (order, always) = (graph.order(), cluster_state.always_steps(view.number));
    for &at in &order {
        let mut shown = of_record(cluster_state, view.number, &run.steps[at]);
        (shown.node, shown.title) = (nodes[at].id.to_string(), text(&nodes[at].title));
        shown.event = nodes[at].event.as_deref().unwrap_or_default().to_owned();
        shown
            .job
            .take_if(|job| !visibility.sees_job_id(cluster_state, job));
        let after = graph.nodes[at].predecessors();
        shown.after = after.map(|it| nodes[it].id.to_string()).collect();
        shown.always = always.contains(at);
        if shown.state == StepState::Pending {
            let awaited = Vec::from_iter(run.awaited(graph, always, at).map(|it| &steps[it]));
            let cleans_up = always.is_cleaning_up && shown.always;
            let (state, cause) = of_pending(cluster_state, view, &awaited, cleans_up);
            (shown.state, shown.cause) = (state, Some(cause));
        } else if run.steps[at].state == workflow::StepState::Paused {
            shown.cause = pause_cause(cluster_state, view);
        }
        steps[at] = shown;
    }
    order
        .into_iter()
        .map(|at| std::mem::take(&mut steps[at]))
        .collect()
}

/// The run of a step with the positions of the steps before it, or a run with all its positions (S245).
pub(crate) fn readable_steps<'a>(
    state: &'a ClusterState,
    view: &JobView<'a>,
) -> Option<(JobView<'a>, Vec<usize>)> {
    if let Some((_, run)) = state.workflow_run(view.number) {
        return Some((*view, (0..run.steps.len()).collect()));
    }
    let step = state.step_id(view.number)?;
    let (graph, _) = state.workflow_run(step.run)?;
    Some((
        state.job_by_number(step.run)?,
        graph.ancestors(step.position(), |_| true).collect(),
    ))
}

/// Whoever sees a step may read the earlier ones, since they are its input.
pub(crate) fn results(state: &ClusterState, run: &JobView<'_>, positions: &[usize]) -> StepResults {
    let mut results = StepResults::default();
    for step in of_run(state, run, &Visibility::ALL) {
        let Some(&at) = positions
            .iter()
            .find(|at| *run.spec.nodes[**at].id == *step.node)
        else {
            continue;
        };
        let output = state.step_output(workflow::StepId::new(run.number, at));
        let mut result = StepResult::default();
        (result.result, result.job, result.error) = (step.state, step.job, step.error);
        (result.value, result.value_error) =
            children::value(output.and_then(|it| it.value.as_ref()));
        result.child_counts = step.child_counts;
        results.steps.insert(step.node, result);
    }
    results
}

fn of_record(state: &ClusterState, run: JobNumber, step: &workflow::Step) -> Step {
    let mut shown = Step::default();
    let job = step
        .job
        .as_ref()
        .and_then(|link| state.job_by_number(link.number));
    shown.job = job.map(|view| view.job.id.to_string());
    shown.child_counts = job.and_then(|view| children::counts(state, view.number));
    if let Some(end) = step.end() {
        shown.state = match &end.error {
            None => StepState::Succeeded,
            Some(_) if end.is_cancelled => StepState::Cancelled,
            Some(_) => StepState::Failed,
        };
        shown.error = end
            .error
            .as_deref()
            .filter(|_| !end.is_cancelled)
            .map(Into::into);
        (shown.started_at, shown.ended_at) = (end.started_at.map(time), Some(time(end.ended_at)));
        if end.is_cancelled {
            shown.cause = job.and_then(|view| cause_of_no_start(&view));
        }
        shown.reused = step.job.as_ref().is_some_and(|link| link.number < run);
    } else if let Some(State::AwaitsChildren(own)) = job.map(|view| &view.job.state) {
        shown.state = StepState::Running;
        shown.started_at = own.last.as_ref().and_then(|it| it.confirmed_at).map(time);
    } else if let Some(view) = job {
        let attempt = view.job.current();
        shown.state = attempt.map_or(StepState::Waiting, |_| StepState::Running);
        shown.started_at = attempt.and_then(|it| it.confirmed_at).map(time);
    }
    shown
}

/// A run's time limit cancels its waiting steps, and the reader then wants to know what held them up.
fn cause_of_no_start(step: &JobView<'_>) -> Option<String> {
    for line in step.job.meta.iter().rev() {
        let awaited = match line.note {
            Note::Confirmed { .. }
            | Note::ConfirmedInAdvance
            | Note::HeldAhead { .. }
            | Note::AwaitsChildren { .. }
            | Note::LinesLeftOut => return None,
            Note::Queued(Reason::NoWorker) => {
                let targets =
                    Vec::from_iter(step.spec.named_targets().iter().map(ToString::to_string));
                &format!("for a worker{}", reasons::in_targets(&targets))
            }
            Note::Queued(Reason::RateLimited) => "for a rate limit",
            Note::Queued(_) => "for a free slot",
            Note::QueuedBehind => "behind earlier jobs",
            _ => continue,
        };
        return Some(format!("waited {awaited}"));
    }
    Some("never started".to_owned())
}

/// If a run has reached its time limit, the step that held it up, and any that had failed.
pub(super) fn cause_of_time_limit(state: &ClusterState, view: &JobView<'_>) -> Option<String> {
    if !matches!(&view.job.state, State::Ended(end) if end.result == Err(Reason::TimeLimit)) {
        return None;
    }
    let steps = of_run(state, view, &Visibility::ALL);
    let first = |wanted| steps.iter().find(|step| step.state == wanted);
    let stopped = first(StepState::Cancelled).map(|step| {
        let cause = match (&step.cause, step.started_at) {
            (Some(cause), _) => cause,
            (None, Some(_)) => "was still running",
            (None, None) => "had not finished",
        };
        format!("step {} {cause}", step.node)
    });
    let stopped = stopped.or_else(|| {
        Some(format!(
            "step {} was not submitted",
            first(StepState::Skipped)?.node
        ))
    });
    text(&Vec::from_iter(stopped.into_iter().chain(failure_of_step(state, view))).join("; "))
}

/// Names the first step of a run that has failed, also while the others go on.
pub(super) fn failure_of_step(state: &ClusterState, view: &JobView<'_>) -> Option<String> {
    let (_, run) = state.workflow_run(view.number)?;
    run.steps
        .iter()
        .zip(&view.spec.nodes)
        .find_map(|(step, node)| {
            let error = step.end().filter(|end| !end.is_cancelled)?.error.as_ref()?;
            Some(format!("step {} failed: {error}", node.id))
        })
}

/// The state of a step without a job, and its cause. One that `cleans_up` runs although its run was told to stop.
fn of_pending(
    state: &ClusterState,
    run: &JobView<'_>,
    awaited: &[&Step],
    cleans_up: bool,
) -> (StepState, String) {
    let names = |is_named: fn(StepState) -> bool| {
        let named = awaited.iter().filter(|it| is_named(it.state));
        text(&Vec::from_iter(named.map(|it| &*it.node)).join(", "))
    };
    let unsuccessful = |it| {
        matches!(
            it,
            StepState::Failed | StepState::Cancelled | StepState::Skipped
        )
    };
    if let Some(names) = names(unsuccessful) {
        return (StepState::Skipped, format!("{names} did not succeed"));
    }
    let attempt = run.job.current();
    let is_stopped = attempt.is_some_and(|it| it.stop.is_some()) && !cleans_up;
    if matches!(run.job.state, State::Ended(_)) || is_stopped {
        return (StepState::Skipped, "the workflow was stopped".to_owned());
    }
    let cause = match names(|_| true) {
        Some(names) => format!("waiting for {names}"),
        None if attempt.is_none() => "waiting for the workflow to start".to_owned(),
        None => pause_cause(state, run)
            .unwrap_or_else(|| "it is submitted as soon as the cluster has room".to_owned()),
    };
    (StepState::Pending, cause)
}

fn pause_cause(state: &ClusterState, run: &JobView<'_>) -> Option<String> {
    Some(pauses::of_workflow(state, run.number)?.message)
}

/// Gives the first waiting steps the cause that their `why` has.
pub(crate) fn explain_waits(
    state: &ClusterState,
    job: &mut Job,
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) {
    let waiting = job
        .steps
        .iter_mut()
        .filter(|it| it.state == StepState::Waiting);
    for step in waiting.filter(|it| it.cause.is_none()).take(EXPLAINED_MAX) {
        step.cause = step.job.as_deref().and_then(|id| {
            let view = state.job(id)?;
            let found = why::of_job(state, &view, &state.why(id, at, calendar)?, at, calendar);
            Some(cause_of_wait(&view, visibility.redact_why(state, found)))
        });
    }
}

fn cause_of_wait(view: &JobView<'_>, why: Explanation) -> String {
    let closed = why.gates.iter().find(|gate| !gate.open);
    match (why.cause, &view.job.state, closed.map(|gate| &gate.what)) {
        (Some(cause), ..) => cause.message,
        (None, State::Delayed { due }, _) => format!("its retry is due at {}", time(*due)),
        (None, _, Some(GateDetail::Slot { .. })) => "waiting for a free slot".to_owned(),
        (None, _, Some(GateDetail::Server { .. })) => "waiting for a worker with room".to_owned(),
        (None, ..) => "waiting behind earlier jobs".to_owned(),
    }
}

/// The step that `why` leads to. A pending step's state depends on its predecessors, so this needs the whole list.
pub(crate) fn step_to_explain(
    state: &ClusterState,
    view: &JobView<'_>,
    visibility: &Visibility,
) -> Option<Step> {
    let rank = |step: &Step| match step.state {
        StepState::Waiting => Some(0),
        StepState::Running => Some(1),
        StepState::Pending if view.job.current().is_some() => Some(2),
        StepState::Failed | StepState::Cancelled => Some(3),
        _ => None,
    };
    let steps = of_run(state, view, visibility).into_iter();
    steps.filter(|step| rank(step).is_some()).min_by_key(rank)
}
