//! Sums up what holds up an event's jobs, or went wrong with the last one (S214).

use std::collections::BTreeSet;

use fermata_api::condition::{Condition, ConditionState as State, Reason, Severity};
use fermata_pool::ClusterState;
use fermata_pool::command::{Event, EventKind};
use fermata_pool::id::ScopeId;
use fermata_pool::query::JobError;
use fermata_pool::time::Instant;
use fermata_pool::workflow::targets_of_node;

use super::visibility::Visibility;
use super::{event_status, full_queue, pools, reasons, status, steps};

/// These bound the time for which the read lock is held.
const STEP_EVENTS_MAX: usize = 32;
const WORKFLOWS_SEARCHED_MAX: usize = 10_000;

pub(crate) fn condition(
    state: &ClusterState,
    event: &Event,
    visibility: &Visibility,
    at: Instant,
) -> Condition {
    let reader = Reader {
        state,
        visibility,
        at,
    };
    let is_triggered =
        state.schedule_state(&event.id).is_some() || state.notification_state(&event.id).is_some();
    let is_triggered = event.enabled && is_triggered;
    let mut found = reader.obstacles(event, is_triggered.then_some(&event.targets));
    for reason in &mut found {
        reader.note_spared_steps(event, reason);
    }
    found.extend(reader.of_steps(event, is_triggered));
    let last_failure = reader.last_failure(event);
    let failures = reader.open_failures(event);
    // The count adds nothing if it is only of the last job.
    let failures = failures.filter(|it| last_failure.is_none() || it.count > Some(1));
    found.extend(last_failure.into_iter().chain(failures));
    found.extend(reader.of_notify_target(event));
    if !event.enabled {
        let mut disabled = reason("disabled", State::Paused, Severity::Info);
        "new jobs are rejected".clone_into(&mut disabled.message);
        found.push(disabled);
    }
    // Several queues, or several steps, often wait for the same thing.
    let mut seen = BTreeSet::new();
    found.retain(|it| seen.insert(it.message.clone()));
    status::summarize(found)
}

fn reason(code: &str, state: State, severity: Severity) -> Reason {
    let mut shown = Reason::default();
    (shown.code, shown.state, shown.severity) = (code.to_owned(), state, severity);
    shown
}

/// The event of a step, or why the cluster could not submit that step now (S207).
pub(crate) fn step_event<'a>(state: &'a ClusterState, id: &str) -> Result<&'a Event, &'static str> {
    match state.event(id).map(|stored| stored.definition) {
        None => Err("does not exist"),
        Some(event) if !event.enabled => Err("is disabled"),
        Some(event) if event.kind == EventKind::Workflow => Err("is a workflow"),
        Some(event) => Ok(event),
    }
}

pub(crate) fn step_will_fail(node: &str, event: &str, problem: &str) -> String {
    format!("step \"{node}\" will fail, because event \"{event}\" {problem}")
}

/// Why the cluster could not submit a notification to this event now (S203).
pub(crate) fn why_cannot_notify(state: &ClusterState, id: &str) -> Option<String> {
    let problem = match state.event(id).map(|stored| stored.definition) {
        None => &format!("does not exist; create it with `fermata event set {id}`"),
        Some(target) if !target.enabled => "is disabled",
        Some(target) if target.kind == EventKind::Workflow && state.event_graph(id).is_none() => {
            "is a workflow without `run: cluster`"
        }
        Some(_) => return None,
    };
    Some(format!(
        "no notification can be sent, because event \"{id}\" {problem}"
    ))
}

/// Whether a workflow runs the event outside the event's own pool (S9, S219).
pub(crate) fn has_step_in_node_pool(state: &ClusterState, workflow: &Event, event: &str) -> bool {
    let mut nodes = workflow.nodes.iter();
    nodes.any(|node| {
        node.event.as_deref() == Some(event) && !state.step_uses_event_pool(&workflow.id, node)
    })
}

/// Whether an override or backoff is on the event's own pool.
fn is_of_own_pool(event: &Event, reason: &Reason) -> bool {
    reason.code != "pause" && reason.scope == Some(ScopeId::Event(&event.id).name())
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    state: &'a ClusterState,
    visibility: &'a Visibility,
    at: Instant,
}

impl Reader<'_> {
    /// What holds up the event's jobs. `triggered_on` has the targets of the next job that the cluster submits, if any.
    fn obstacles(self, event: &Event, triggered_on: Option<&[Box<str>]>) -> Vec<Reason> {
        let Self {
            state, visibility, ..
        } = self;
        let scopes = state.scopes_of_event(event);
        let stalls = state.event_reasons(&event.id, &scopes, self.at).into_iter();
        let mut found = Vec::from_iter(stalls.map(|it| reasons::convert(state, &it, visibility).1));
        let mut lacking = BTreeSet::new();
        found.retain(|it| it.code != reasons::NO_WORKER || lacking.insert(it.targets.clone()));
        // Pages show a pool's override beside its status, but not beside an event's.
        for reason in found.iter_mut().filter(|it| it.code == "override") {
            let id = reason.scope.as_deref().unwrap_or_default();
            let no_slots = state.override_of_max(id).filter(|it| it.amount == Some(0));
            if let Some(stored) = no_slots.or_else(|| state.override_of_rate(id)) {
                reason.message += &format!(" {}", pools::overridden(state, id, stored).standing());
            }
        }
        let own_pool = scopes.first();
        found.extend(own_pool.and_then(|(id, _)| full_queue::reason(state, id, visibility)));
        // Otherwise an idle event may be meant for `exec`, which needs no worker.
        if let Some(targets) = triggered_on.filter(|_| event.kind == EventKind::Event)
            && visibility.is_all()
            && !state.has_worker_for(&event.id, targets)
            && lacking.is_empty()
        {
            let mut lack = reason(reasons::NO_WORKER, State::Blocked, Severity::Warning);
            lack.targets = Vec::from_iter(targets.iter().map(ToString::to_string));
            lack.message = format!(
                "its next run needs a worker{}, and none is available{}",
                reasons::in_targets(&lack.targets),
                reasons::idle_workers(state, &event.id, targets)
            );
            found.push(lack);
        }
        found
    }

    fn note_spared_steps(self, event: &Event, reason: &mut Reason) {
        let events = self.state.events("").take(WORKFLOWS_SEARCHED_MAX);
        let mut events = events.map(|it| it.definition);
        if reason.code == "override"
            && is_of_own_pool(event, reason)
            && let Some(workflow) =
                events.find(|it| has_step_in_node_pool(self.state, it, &event.id))
            && self.visibility.sees_event(self.state, &workflow.id)
        {
            let id = &workflow.id;
            reason.message += &format!(", but the event still runs as a step of workflow \"{id}\"");
            reason.label = Some("runs only as a step".to_owned());
        }
    }

    /// What would stop the steps of a workflow that the cluster runs.
    fn of_steps(self, workflow: &Event, is_triggered: bool) -> Vec<Reason> {
        let state = self.state;
        let nodes = state.event_graph(&workflow.id).map(|_| &workflow.nodes);
        let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
        let steps = nodes
            .into_iter()
            .flatten()
            .enumerate()
            .filter_map(|(at, node)| {
                let targets = targets_of_node(state.event_attributes(&workflow.id), at);
                let id = node
                    .event
                    .as_deref()
                    .filter(|id| seen.insert((*id, targets)))?;
                let is_visible = self.visibility.sees_event(state, id);
                is_visible.then_some((node, id, targets))
            });
        for (node, id, own_targets) in steps.take(STEP_EVENTS_MAX) {
            let event = match step_event(state, id) {
                Ok(event) => event,
                Err(problem) => {
                    let mut broken = reason("step_unavailable", State::Blocked, Severity::Warning);
                    broken.message = step_will_fail(&node.id, id, problem);
                    found.push(broken);
                    continue;
                }
            };
            let lists = [own_targets, &event.targets, &workflow.targets];
            let targets = lists
                .into_iter()
                .find(|it| !it.is_empty())
                .unwrap_or_default();
            let mut holds = self.obstacles(event, is_triggered.then_some(targets));
            holds.retain(|it| it.severity < Severity::Info);
            if !own_targets.is_empty() {
                // The event's other jobs may wait for workers that this step does not need.
                let is_own = |it: &Reason| {
                    it.targets
                        .iter()
                        .map(|it| &**it)
                        .eq(own_targets.iter().map(|it| &**it))
                };
                holds.retain(|it| it.code != reasons::NO_WORKER || is_own(it));
            }
            if !state.step_uses_event_pool(&workflow.id, node) {
                holds.retain(|it| !is_of_own_pool(event, it));
            }
            for hold in holds.iter_mut().filter(|it| it.code == reasons::NO_WORKER) {
                hold.message = format!("step \"{}\": {}", node.id, hold.message);
            }
            found.extend(holds);
        }
        found
    }

    fn of_notify_target(self, event: &Event) -> Option<Reason> {
        let target = self.state.event_triggers(&event.id).notify?;
        if !self.visibility.sees_event(self.state, target) {
            return None;
        }
        let message =
            why_cannot_notify(self.state, target).or_else(|| self.why_undelivered(target))?;
        let mut shown = reason("cannot_notify", State::Blocked, Severity::Warning);
        shown.message = message;
        Some(shown)
    }

    /// What keeps the notifications that the cluster submits to an event from arriving.
    fn why_undelivered(self, id: &str) -> Option<String> {
        let target = self.state.event(id)?.definition;
        let mut found = self.obstacles(target, Some(&target.targets));
        found.extend(self.of_steps(target, true));
        let has_cases = self.state.notification_state(id)?.unreported() > 0;
        found.extend(self.last_failure(target).filter(|_| has_cases));
        let is_stuck =
            |it: &&Reason| matches!(it.state, State::Paused | State::Blocked | State::Failing);
        let cause = &found.iter().find(is_stuck)?.message;
        Some(format!(
            "no notification arrives at event \"{id}\": {cause}"
        ))
    }

    /// A later success does not do the work of the jobs that failed before it.
    fn open_failures(self, event: &Event) -> Option<Reason> {
        let count = self.state.recent_failures_of_event(&event.id, self.at);
        // The count includes the jobs of every owner.
        (count > 0 && self.visibility.is_all()).then(|| {
            let mut shown = reason("failures", State::Failing, Severity::Warning);
            (shown.count, shown.message) = (Some(count), reasons::failed(count, "job"));
            shown
        })
    }

    fn last_failure(self, event: &Event) -> Option<Reason> {
        let view = event_status::last_job(self.state, &event.id, self.visibility)?;
        let error = JobError::of(view.job).filter(|_| self.state.is_open_failure(&view))?;
        let mut shown = reason("last_failed", State::Failing, Severity::Critical);
        shown.message = format!("its last job failed: {}", error.line);
        if let Some(cause) = steps::cause_of_time_limit(self.state, &view) {
            shown.message += &format!(": {cause}");
        }
        shown.job = Some(view.job.id.to_string());
        Some(shown)
    }
}
