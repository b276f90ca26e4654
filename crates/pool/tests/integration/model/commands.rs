//! The model's job commands and their outcomes.

use super::families::with_options;
use super::history::{Fact, Job, Lease, Model, Number, Phase, Plan};
use super::job_spec;
use super::lanes::Migration;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{
    Algo, Command, EventKind, Executor, Holder, JobRequest, ResolveLimits,
};
use fermata_pool::limits::{DURATION_S_MAX, Limit};
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::quota::{JobOptions, Report};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    Done,
    Stored(u64),
    Job {
        job: Box<str>,
        status: JobStatus,
        repeated: bool,
    },
    Refused(&'static str),
}

/// The affected job, and whether the command was a duplicate.
pub(crate) type JobResult = Result<(Number, bool), &'static str>;

impl Model {
    pub(crate) fn command(&mut self, command: &Command) -> Response {
        let is_too_new = match command {
            Command::WorkerBusy { .. } => !self.has_format(8),
            Command::RequeueIfLost(_) => !self.has_format(9),
            _ => false,
        };
        if is_too_new {
            return self.respond(Err("invalid_request"));
        }
        let result = match command {
            Command::Submit(job_request) => self.submit(job_request, &JobOptions::NONE, &[]),
            Command::SubmitWithOptions {
                request: job_request,
                options,
                ..
            } => self.submit(job_request, options, &[]),
            Command::Started { job, attempt, from } => self.started(job, *attempt, from.as_ref()),
            Command::Completed {
                job,
                attempt,
                code,
                from,
                ..
            } => self.completed(job, *attempt, *code, from.as_ref(), &Report::default(), &[]),
            Command::CompletedWithReport {
                job,
                attempt,
                code,
                from,
                report,
                ..
            } => self.completed(job, *attempt, *code, from.as_ref(), report, &[]),
            Command::With {
                command,
                attributes,
            } => match &**command {
                Command::Submit(job_request) => {
                    let options = JobOptions {
                        costs: find_attribute!(attributes, Costs)
                            .cloned()
                            .unwrap_or_default(),
                        tenant: find_attribute!(attributes, Tenant).cloned(),
                        drops_inherited_rates: attributes.contains(&Attribute::NoInheritedRates),
                    };
                    let mut rest = attributes.clone();
                    rest.retain(is_planned);
                    self.submit(job_request, &options, &rest)
                }
                Command::PutEvent { event, .. } => {
                    return self.put_event_with(&event.id, command, attributes);
                }
                Command::PutQuota { .. } => {
                    return self.command(&with_options(command, attributes));
                }
                Command::UseQuota(request) => return self.use_command(request, attributes),
                Command::PutWorker { worker, .. }
                    if attributes.contains(&Attribute::SelfRegistered) =>
                {
                    return self.register(&worker.id, command, attributes);
                }
                Command::PutWorker { .. } | Command::WorkerDraining(_) => {
                    return self.non_job_command(command, attributes);
                }
                Command::Completed {
                    job,
                    attempt,
                    code,
                    from,
                    ..
                } => {
                    let report = Report {
                        costs: find_attribute!(attributes, Costs)
                            .cloned()
                            .unwrap_or_default(),
                        throttle: find_attribute!(attributes, Throttle).cloned(),
                    };
                    self.completed(job, *attempt, *code, from.as_ref(), &report, attributes)
                }
                other => panic!("the model knows no attributes of {other:?}"),
            },
            Command::UseQuota(request) => return self.use_command(request, &[]),
            Command::Fire(firing) => return self.fire(firing),
            Command::Notify(notification) => return self.notify(notification),
            Command::Cancel { job } => self.cancel(job),
            Command::Promote { job, priority } => self.promote(job, *priority),
            Command::AttemptMissing { job, attempt, from } => {
                self.attempt_missing(job, *attempt, from)
            }
            Command::StartActionFailed { job, attempt, .. } => {
                self.start_action_failed(job, *attempt)
            }
            Command::LeaseExpired { job } => self.lease_expired(job),
            Command::CallerSeen { job } => self.caller_seen(job),
            _ => return self.non_job_command(command, &[]),
        };
        self.respond(result)
    }

    fn use_command(&mut self, request: &QuotaUse, attributes: &[Attribute]) -> Response {
        let repeated = request.id.iter().any(|id| self.receipt(id).is_some());
        let Some(result) = self.use_quota(request, attributes).transpose() else {
            self.schedule();
            return super::receipts::response(request, repeated);
        };
        self.respond(result)
    }

    /// Runs the scheduler, and describes the job as it is then.
    pub(crate) fn respond(&mut self, result: JobResult) -> Response {
        self.schedule();
        match result {
            Err(code) => Response::Refused(code),
            Ok((number, repeated)) => Response::Job {
                job: self.job(number).id().into(),
                status: self.job_status(number),
                repeated,
            },
        }
    }

    /// The job with this ID, or the one that its submission joined.
    pub(crate) fn known(&self, id: &str) -> Result<Job<'_>, &'static str> {
        let job = self.job_named(id);
        let job = job.map(|job| job.joined.map_or(job, |joined| self.job(joined)));
        job.filter(|job| !job.evicted).ok_or("unknown_job")
    }

    pub(crate) fn submit(
        &mut self,
        job_request: &JobRequest,
        options: &JobOptions,
        attributes: &[Attribute],
    ) -> JobResult {
        if let Some(job) = self.holder_of(&job_request.id) {
            let same = job.request == job_request
                && job.plan.options == *options
                && job_data(&job.plan.attributes).eq(job_data(attributes))
                && !job.is_take();
            return if same {
                Ok((job.joined.unwrap_or(job.number), true))
            } else {
                Err("id_conflict")
            };
        }
        if self.receipt(&job_request.id).is_some() && self.settings().retention_s > 0 {
            return Err("id_conflict");
        }
        if !is_valid(job_request) {
            return Err("invalid_request");
        }
        let wait = self.wait_to_continue(job_request, options, attributes);
        let (request, job_request) = (
            job_request,
            &self.with_bounded_delay(job_request, attributes, wait),
        );
        let plan = self.plan(job_request, options).map(|plan| Plan {
            attributes: attributes.to_vec(),
            ..plan
        });
        if find_attribute!(attributes, DedupKey).is_some()
            && !attributes.contains(&Attribute::Replace)
            && let plan = plan.clone()?
            && let Some(joined) = self.job_to_join(&plan)
        {
            self.join(job_request, plan, joined);
            return Ok((joined, false));
        }
        let is_full = self.unfinished().len() >= self.settings().unfinished_max as usize;
        let is_exempt = self.has_format(8) && attributes.contains(&Attribute::Notification);
        if is_full && wait.is_none() && !is_exempt {
            return Err("cluster_full");
        }
        let mut plan = plan?;
        let timeout_s = find_attribute!(attributes, QueueTimeout).copied();
        plan.queue_timeout_s = timeout_s.or(plan.queue_timeout_s);
        if plan.confirms() && plan.executor != Executor::Caller {
            return Err("invalid_request");
        }
        let limits = self.resolve(job_request, &plan);
        if self.names_missing_quota(&limits) {
            return Err("unknown_quota");
        }
        let queue_alone =
            job_spec::non_zero_queue(&limits).is_some() && job_spec::queue(&limits).is_none();
        if queue_alone && !plan.first_start && !self.has_format(6) {
            return Err("invalid_request");
        }
        let number = self.jobs().len();
        let job = self.applicant(job_request, &plan, &limits);
        if !self.costs_fit(&job) || !job_spec::costs_are_known(&job, self) {
            return Err("invalid_request");
        }
        let resolves_now = !plan.first_start;
        self.free_id(&job_request.id);
        self.push(Fact::Submitted {
            job: number,
            request: Box::new(request.clone()),
            plan: Box::new(plan),
        });
        if resolves_now {
            self.resolve_limits(number);
        }
        self.arrive(number, job_request.delay_s.unwrap_or(0), wait);
        Ok((number, false))
    }

    /// The job that a submission would create.
    pub(crate) fn applicant<'a>(
        &'a self,
        request: &'a JobRequest,
        plan: &'a Plan,
        limits: &'a [Limit],
    ) -> Job<'a> {
        let mut job = Job::submitted(self.jobs().len(), request, plan, Lease::default());
        job.limits = Some(limits);
        if self.has_format(6) {
            job.migration = Migration::Done;
        }
        self.controls().mark(&mut job);
        job.govern(&self.facts, &self.quotas(), self.has_format(5));
        job
    }

    /// The snapshot of a submission's definition (S9, S10).
    pub(crate) fn plan(
        &self,
        request: &JobRequest,
        options: &JobOptions,
    ) -> Result<Plan, &'static str> {
        let mut node_event = None;
        let mut node_limits = Vec::new();
        let mut workflow_targets = None;
        if let Some(parent) = &request.parent {
            let job = self.job_named(&parent.job);
            let job = job.filter(|job| !job.is_final()).ok_or("unknown_parent")?;
            let nodes = &job.plan.nodes;
            let node = nodes.iter().find(|node| node.id == parent.node);
            let node = node.ok_or("unknown_node")?;
            node_event.clone_from(&node.event);
            node_limits.clone_from(&node.limits);
            workflow_targets = self.has_format(3).then(|| job.plan.targets.clone());
        }
        let name = request.event.clone().or(node_event);
        let event = match &name {
            None => None,
            Some(id) => Some(self.event(id).ok_or("event_missing")?.0),
        };
        if event.is_some_and(|event| !event.enabled) {
            return Err("event_disabled");
        }
        let workflow = event.is_some_and(|event| event.kind == EventKind::Workflow);
        if workflow && request.executor == Some(Executor::Worker) {
            return Err("invalid_request");
        }
        let executor = if workflow {
            Executor::Caller
        } else {
            request.executor.unwrap_or(Executor::Worker)
        };
        let of_event = event.map(|event| event.targets.clone());
        let mut targets = [request.targets.clone(), of_event, workflow_targets]
            .into_iter()
            .flatten();
        let lease_s = request.lease_s.and_then(|it| u32::try_from(it).ok());
        Ok(Plan {
            params: request.params.clone().or_else(|| event?.params.clone()),
            priority: request
                .priority
                .unwrap_or(event.map_or(0, |event| event.priority)),
            targets: targets.find(|it| !it.is_empty()).unwrap_or_default(),
            algo: event.map_or(Algo::FewestJobs, |event| event.algo),
            executor,
            nodes: event.map_or(Vec::new(), |event| event.nodes.clone()),
            node_limits,
            first_start: event.is_some_and(|event| event.resolve == ResolveLimits::FirstStart),
            workflow,
            lease_s: lease_s.unwrap_or(self.settings().lease_s),
            queue_timeout_s: name.as_deref().and_then(|id| self.queue_timeout_of(id)),
            event: name,
            options: options.clone(),
            attributes: Vec::new(),
            take: None,
        })
    }

    /// Rejects a sender that does not hold the job's attempt.
    fn check_sender(&self, job: &Job<'_>, from: Option<&Holder>) -> Result<(), &'static str> {
        let Some(from) = from else { return Ok(()) };
        let worker = self.worker(&from.worker).ok_or("unknown_server")?;
        if worker.incarnations.last() != Some(&&*from.incarnation) {
            return Err("superseded");
        }
        if job.is_running() && job.worker() != Some(&*from.worker) {
            return Err("stale_attempt");
        }
        Ok(())
    }

    fn started(&mut self, id: &str, attempt: u32, from: Option<&Holder>) -> JobResult {
        let job = self.known(id)?;
        self.check_sender(&job, from)?;
        let number = job.number;
        if attempt != job.attempt {
            return Err("stale_attempt");
        }
        match job.phase {
            Phase::Ended(_) => Err("final"),
            Phase::Delayed(_) | Phase::Queued => Err("stale_attempt"),
            Phase::Active => {
                self.push(Fact::CallerSeen(number));
                Ok((number, true))
            }
            Phase::Starting => {
                self.push(Fact::Confirmed(number));
                Ok((number, false))
            }
        }
    }

    fn completed(
        &mut self,
        id: &str,
        attempt: u32,
        code: i32,
        from: Option<&Holder>,
        report: &Report,
        attributes: &[Attribute],
    ) -> JobResult {
        let job = self.known(id)?;
        self.check_sender(&job, from)?;
        let number = job.number;
        if attempt != job.attempt {
            return Err("stale_attempt");
        }
        match job.phase {
            Phase::Ended(_) => Ok((number, true)),
            Phase::Delayed(_) | Phase::Queued => Err("stale_attempt"),
            Phase::Starting => Err("not_active"),
            Phase::Active => {
                self.report(number, code, report, attributes);
                Ok((number, false))
            }
        }
    }

    fn start_action_failed(&mut self, id: &str, attempt: u32) -> JobResult {
        let job = self.known(id)?;
        let number = job.number;
        if attempt != job.attempt {
            return Err("stale_attempt");
        }
        match job.phase {
            Phase::Ended(_) => Err("final"),
            Phase::Delayed(_) | Phase::Queued | Phase::Active => Err("stale_attempt"),
            Phase::Starting => {
                self.end(number, Ok(125));
                Ok((number, false))
            }
        }
    }

    fn cancel(&mut self, id: &str) -> JobResult {
        let job = self.known(id)?;
        let number = job.number;
        match job.phase {
            Phase::Ended(_) => return Err("final"),
            Phase::Active => {
                let repeated = job.stop == Some(Reason::Cancelled);
                if !repeated {
                    self.push(Fact::StopRequested {
                        job: number,
                        reason: Reason::Cancelled,
                    });
                }
                return Ok((number, repeated));
            }
            Phase::Delayed(_) | Phase::Queued | Phase::Starting => {}
        }
        self.end(number, Err(Reason::Cancelled));
        Ok((number, false))
    }

    fn attempt_missing(&mut self, id: &str, attempt: u32, from: &Holder) -> JobResult {
        let job = self.known(id)?;
        self.check_sender(&job, Some(from))?;
        let number = job.number;
        if attempt != job.attempt {
            return Err("stale_attempt");
        }
        if job.is_final() {
            return Err("final");
        }
        if job.worker().is_none() {
            return Err("stale_attempt");
        }
        if job.phase == Phase::Starting {
            return Err("not_active");
        }
        if self.has_format(9) {
            self.lose(number, &from.worker);
        } else {
            self.end(number, Err(Reason::WorkerLost));
        }
        Ok((number, false))
    }

    /// A job that a caller holds.
    fn held_by_caller(&self, id: &str) -> Result<Job<'_>, &'static str> {
        let job = self.known(id)?;
        if job.is_final() {
            return Err("final");
        }
        Some(job)
            .filter(|job| job.lease_s().is_some())
            .ok_or("unknown_job")
    }

    fn lease_expired(&mut self, id: &str) -> JobResult {
        let job = self.held_by_caller(id)?;
        let number = job.number;
        self.end(number, Err(Reason::LeaseExpired));
        Ok((number, false))
    }

    fn caller_seen(&mut self, id: &str) -> JobResult {
        let number = self.held_by_caller(id)?.number;
        self.push(Fact::CallerSeen(number));
        Ok((number, false))
    }
}

/// Whether a submission's plan keeps the attribute. The others become its options.
fn is_planned(attribute: &Attribute) -> bool {
    use Attribute::{
        Confirm, DedupKey, DelayMax, Notification, QueueTimeout, Replace, ScheduledAt,
    };
    matches!(
        attribute,
        Confirm
            | QueueTimeout(_)
            | DedupKey(_)
            | Replace
            | DelayMax(_)
            | ScheduledAt(_)
            | Notification
    )
}

/// The attributes in which a repeated submission must not differ.
fn job_data(attributes: &[Attribute]) -> impl Iterator<Item = &Attribute> {
    attributes
        .iter()
        .filter(|it| !matches!(it, Attribute::Replace | Attribute::DelayMax(_)))
}

fn is_valid(request: &JobRequest) -> bool {
    let priority = request.priority.unwrap_or(0);
    (-100..=100).contains(&priority)
        && request.delay_s.unwrap_or(0) <= DURATION_S_MAX
        && fermata_pool::limits::validate("limits", &request.limits).is_ok()
        && !job_spec::has_conflict(&request.limits)
}
