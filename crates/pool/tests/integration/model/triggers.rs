//! The model's schedules and notifications (S198–S203, S233–S235). Their records are derived from the history.

use std::collections::BTreeMap;

use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{Command, Event, Executor, JobRequest};
use fermata_pool::limits::{Limit, LimitKind, TimeLimit};
use fermata_pool::outcome::Reason;
use fermata_pool::query::JobResult;
use fermata_pool::quota::JobOptions;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{Firing, Notification};

use super::commands::{JobResult as Submitted, Response};
use super::compare::{Check, same};
use super::coverage::Case;
use super::history::{Fact, Job, Model, Number, Phase};

/// A case: its event, its kind and its due time.
type Record = (Box<str>, &'static str, Option<Instant>);

#[derive(Clone, Debug)]
pub(crate) enum TriggerFact {
    /// An event was stored with these attributes. `None` if it was deleted.
    Edited(Box<str>, Option<(Box<Event>, Vec<Attribute>)>),
    /// The due time of this job was missed, because the next has come.
    Superseded(Box<str>, Number),
    /// The next due time has taken over this job.
    Moved(Number, Instant),
    /// The case that follows is one of a paused event.
    Muted,
    /// A due time was `submitted` as this job, or else `missed`, `skipped` or `rejected`.
    Run(Box<str>, Instant, &'static str, Option<Number>),
    /// A notification was attempted for the cases up to this number.
    Notified(Box<str>, usize, Option<Number>),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Source {
    event: Event,
    /// Those that an edit does not keep.
    attributes: Vec<Attribute>,
    /// Whether it was changed since its last job was submitted.
    is_changed: bool,
    expressions: Vec<Box<str>>,
    notify: Option<Box<str>>,
    tenant: Option<Box<str>>,
    pub(crate) watermark: Instant,
    runs: Vec<(Instant, &'static str, Option<Number>)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    pub(crate) cases: Vec<Record>,
    reported: usize,
    job: Option<(Number, usize)>,
    sent_at: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Records {
    pub(crate) sources: BTreeMap<Box<str>, Source>,
    pub(crate) targets: BTreeMap<Box<str>, Target>,
    moved: BTreeMap<Number, Instant>,
    is_muted: bool,
}

impl Records {
    fn edit(&mut self, id: &str, edit: Option<&(Box<Event>, Vec<Attribute>)>, now: Instant) {
        let old = self.sources.remove(id).unwrap_or_default();
        if let Some((event, attributes)) = edit {
            let mut new = old.clone();
            (new.event, new.attributes) = (Event::clone(event), Vec::new());
            for attribute in attributes {
                match attribute.clone() {
                    Attribute::Schedule(list) => new.expressions = list,
                    Attribute::Notify(target) => new.notify = target,
                    Attribute::EventTenant(tenant) => new.tenant = tenant,
                    other => new.attributes.push(other),
                }
            }
            new.is_changed |= (
                &new.event,
                &new.attributes,
                &new.expressions,
                &new.notify,
                &new.tenant,
            ) != (
                &old.event,
                &old.attributes,
                &old.expressions,
                &old.notify,
                &old.tenant,
            );
            if (new.event.enabled, &new.expressions) != (old.event.enabled, &old.expressions) {
                new.watermark = now;
            }
            new.runs.retain(|_| !new.expressions.is_empty());
            self.sources.insert(id.into(), new);
        }
        let named = Vec::from_iter(self.sources.values().filter_map(|it| it.notify.clone()));
        self.targets.retain(|target, _| named.contains(target));
        for target in named {
            self.targets.entry(target).or_default();
        }
    }

    fn report(&mut self, case: Record) {
        let target = self.sources.get(&case.0).and_then(|it| it.notify.as_ref());
        if let Some(target) = target.and_then(|id| self.targets.get_mut(id))
            && !self.is_muted
        {
            target.cases.push(case);
        }
    }

    fn end(&mut self, job: &Job<'_>, result: Option<JobResult>, has_run: bool) {
        let Some(event) = &job.plan.event else { return };
        if let Some(target) = self.targets.get_mut(event)
            && let Some((_, last)) = target.job.take_if(|it| it.0 == job.number)
            && matches!(result, Some(JobResult::Succeeded | JobResult::Cancelled))
        {
            target.reported = last;
        }
        let attributes = &job.plan.attributes;
        let is_unused_permit = job.plan.executor == Executor::Caller
            && (!has_run || job.phase == Phase::Ended(Ok(75)));
        let is_exempt =
            job.is_replaced || is_unused_permit || attributes.contains(&Attribute::Notification);
        if result == Some(JobResult::Failed) && !is_exempt {
            let due = self
                .moved
                .get(&job.number)
                .or(find_attribute!(attributes, ScheduledAt))
                .copied();
            self.report((event.clone(), "failed", due));
        }
    }
}

impl Job<'_> {
    pub(crate) fn is_triggered(&self) -> bool {
        let mut attributes = self.plan.attributes.iter();
        attributes.any(|it| matches!(it, Attribute::ScheduledAt(_) | Attribute::Notification))
    }
}

impl Model {
    pub(crate) fn trigger_records(&self) -> Records {
        let (mut records, mut now) = (Records::default(), Instant::EPOCH);
        let (jobs, mut running) = (self.jobs(), Vec::new());
        for fact in &self.facts {
            match fact {
                Fact::Entry { at, .. } => now = *at,
                Fact::Started(start) => running.push(start.job),
                Fact::Requeued { job, .. }
                | Fact::Retried { job, .. }
                | Fact::RequeuedByThrottle(job)
                | Fact::Interrupted(job) => running.retain(|it| it != job),
                Fact::Ended { job, .. } if !records.targets.is_empty() => {
                    records.end(
                        &jobs[*job],
                        self.result_of(&jobs[*job]),
                        running.contains(job),
                    );
                }
                Fact::Trigger(TriggerFact::Edited(id, edit)) => {
                    records.edit(id, edit.as_ref(), now);
                }
                Fact::Trigger(TriggerFact::Run(id, due, kind, job)) => {
                    let source = records.sources.get_mut(id).expect("a schedule");
                    source.watermark = *due;
                    source.runs.push((*due, kind, *job));
                    source.is_changed &= job.is_none();
                    if *kind != "submitted" {
                        records.report((id.clone(), kind, Some(*due)));
                    }
                }
                Fact::Trigger(TriggerFact::Superseded(id, job)) => {
                    let runs = &mut records.sources.get_mut(id).expect("a schedule").runs;
                    let run = runs
                        .iter_mut()
                        .find(|run| run.2 == Some(*job))
                        .expect("a run");
                    (run.1, run.2) = ("missed", None);
                    let case = (id.clone(), "missed", Some(run.0));
                    records.report(case);
                }
                Fact::Trigger(TriggerFact::Moved(job, due)) => {
                    records.moved.insert(*job, *due);
                }
                Fact::Trigger(TriggerFact::Notified(id, last, job)) => {
                    let target = records.targets.get_mut(id).expect("a target");
                    (target.job, target.sent_at) = (job.map(|job| (job, *last)), Some(now));
                }
                _ => {}
            }
            if matches!(fact, Fact::Trigger(_) | Fact::Ended { .. }) {
                records.is_muted = matches!(fact, Fact::Trigger(TriggerFact::Muted));
            }
        }
        records
    }

    fn has_run(&self, job: Number) -> bool {
        (self.facts.iter()).any(|fact| matches!(fact, Fact::Confirmed(it) if *it == job))
    }

    fn mute_if_paused(&mut self, event: &str) {
        if self.has_format(8) && self.pause(&format!("event:{event}")).is_some() {
            self.facts.push(Fact::Trigger(TriggerFact::Muted));
        }
    }

    /// Precedes the fact that a job has ended.
    pub(crate) fn mute_end_of_paused_run(&mut self, number: Number) {
        let plan = self.job(number).plan;
        if find_attribute!(plan.attributes, ScheduledAt).is_some()
            && !self.has_run(number)
            && let Some(event) = plan.event.clone()
        {
            self.mute_if_paused(&event);
        }
    }

    /// Records the due time of a job that has not begun as missed. Returns whether the job stays for `due`.
    fn supersede(&mut self, (id, source): (&str, &Source), number: Number, due: Instant) -> bool {
        self.mute_if_paused(id);
        (self.facts).push(Fact::Trigger(TriggerFact::Superseded(id.into(), number)));
        self.reach_if(true, Case::Superseded(source.is_changed));
        if source.is_changed {
            self.end(number, Err(Reason::Cancelled));
            return false;
        }
        let job = self.job(number);
        let is_requeued = job.in_queue && job.plan.queue_timeout_s.is_some();
        if is_requeued {
            self.push(Fact::Dequeued(number));
        }
        (self.facts).push(Fact::Trigger(TriggerFact::Moved(number, due)));
        if is_requeued {
            self.push(Fact::Queued(number));
        }
        true
    }

    pub(crate) fn store_triggers(&mut self, command: &Command, attributes: &[Attribute]) {
        let (id, edit) = match command {
            Command::PutEvent { event, .. } => {
                (&event.id, Some((event.clone(), attributes.to_vec())))
            }
            Command::DeleteEvent { event, .. } => (event, None),
            _ => return,
        };
        (self.facts).push(Fact::Trigger(TriggerFact::Edited(id.clone(), edit)));
    }

    pub(crate) fn fire(&mut self, firing: &Firing) -> Response {
        let id = &firing.event;
        let source = self.trigger_records().sources.remove(id).filter(|it| {
            it.event.enabled
                && !it.expressions.is_empty()
                && it.watermark == firing.watermark
                && self
                    .event(id)
                    .is_some_and(|(_, revision)| revision == firing.revision)
        });
        self.reach_if(source.is_none(), Case::StaleFiring);
        let Some(source) = source else {
            return self.respond(Err("revision_conflict"));
        };
        let (mut response, timeout_s) = (None, self.queue_timeout_of(id));
        let mut jobs = source.runs.iter().filter_map(|run| run.2);
        let previous = jobs.find(|job| !self.job(*job).is_final());
        let unbegun = previous.filter(|number| {
            let job = self.job(*number);
            self.has_format(8) && !job.is_running() && job.retries == 0 && !self.has_run(*number)
        });
        for due in &firing.due {
            let late_us = self.now().since_us(*due);
            let is_late = timeout_s.is_some_and(|it| late_us > it.max(60) as i64 * 1_000_000);
            let (kind, job) = if Some(due) != firing.due.last() || is_late {
                ("missed", None)
            } else if previous != unbegun {
                ("skipped", None)
            } else if let Some(job) =
                unbegun.filter(|job| self.supersede((id, &source), *job, *due))
            {
                response = Some((job, false));
                ("submitted", Some(job))
            } else {
                response = firing.job.as_deref().and_then(|job| {
                    let due = Attribute::ScheduledAt(*due);
                    self.submit_triggered((job, id), due).ok()
                });
                let admitted = response
                    .map(|it| it.0)
                    .filter(|it| !self.job(*it).is_final());
                (admitted.map_or("rejected", |_| "submitted"), admitted)
            };
            self.reach_if(true, Case::Run(kind));
            self.mute_if_paused(id);
            (self.facts).push(Fact::Trigger(TriggerFact::Run(id.clone(), *due, kind, job)));
        }
        self.respond_if_submitted(response)
    }

    pub(crate) fn notify(&mut self, notification: &Notification) -> Response {
        let (id, last) = (&notification.event, notification.last as usize);
        let is_due = self.trigger_records().targets.get(id).is_some_and(|it| {
            it.job.is_none()
                && it.sent_at.is_none_or(|at| at.plus_s(60) <= self.now())
                && (it.reported + 1..=it.cases.len()).contains(&last)
        });
        self.reach_if(true, Case::Notified(is_due));
        if !is_due {
            return self.respond(Err("invalid_request"));
        }
        let submitted = self
            .submit_triggered((&notification.job, id), Attribute::Notification)
            .ok();
        let job = submitted
            .map(|it| it.0)
            .filter(|it| !self.job(*it).is_final());
        (self.facts).push(Fact::Trigger(TriggerFact::Notified(id.clone(), last, job)));
        self.respond_if_submitted(submitted)
    }

    fn submit_triggered(&mut self, (id, event): (&str, &str), trigger: Attribute) -> Submitted {
        let mut request = JobRequest {
            id: id.into(),
            event: Some(event.into()),
            executor: Some(Executor::Worker),
            ..JobRequest::default()
        };
        let source = self.trigger_records().sources.remove(event);
        let options = JobOptions {
            tenant: source.and_then(|it| it.tenant).map(Into::into),
            ..JobOptions::NONE
        };
        let mut attributes = vec![trigger];
        if attributes == [Attribute::Notification]
            && self.has_format(8)
            && let Ok(plan) = self.plan(&request, &options)
        {
            request.priority = (plan.priority == 0).then_some(100);
            let limits = self.resolve(&request, &plan);
            if !limits
                .iter()
                .any(|it| it.enabled && matches!(it.kind, LimitKind::Time(_)))
            {
                let (enabled, kind) = (true, LimitKind::Time(TimeLimit { duration: 600 }));
                request.limits.push(Limit { enabled, kind });
            }
            attributes.extend(
                plan.queue_timeout_s
                    .is_none()
                    .then_some(Attribute::QueueTimeout(3_600)),
            );
        }
        self.submit(&request, &options, &attributes)
    }

    fn respond_if_submitted(&mut self, submitted: Option<(Number, bool)>) -> Response {
        match submitted {
            Some(job) => self.respond(Ok(job)),
            None => {
                self.schedule();
                Response::Done
            }
        }
    }
}

pub(super) fn compare(model: &Model, state: &ClusterState) -> Check {
    let records = model.trigger_records();
    for id in model.event_ids() {
        let source = records
            .sources
            .get(id)
            .filter(|it| !it.expressions.is_empty());
        let expected = source.map(|it| {
            let count = |kind| it.runs.iter().filter(|run| run.1 == kind).count() as u64;
            (
                it.watermark,
                ["submitted", "missed", "skipped", "rejected"].map(count),
            )
        });
        let found = state.schedule_state(id).map(|it| {
            let runs = it.counts;
            (
                it.watermark,
                [runs.submitted, runs.missed, runs.skipped, runs.rejected],
            )
        });
        same(format!("schedule of {id}"), expected, found)?;
        let expected = records.targets.get(id).map(|it| {
            let unreported = &it.cases[it.reported..];
            let last = &unreported[unreported.len().saturating_sub(10)..];
            (unreported.len() as u64, last.to_vec(), it.job.is_some())
        });
        let found = state.notification_state(id).map(|it| {
            let cases = it.cases.iter();
            let cases = cases.map(|case| {
                (
                    Box::from(&*case.event),
                    case.cause.kind(),
                    case.scheduled_at,
                )
            });
            (it.unreported(), cases.collect(), it.job.is_some())
        });
        same(format!("notifications of {id}"), expected, found)?;
    }
    Ok(())
}
