//! The model's only state: a list of facts. Every query scans it from the start.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::overrides::Overrides;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::{
    Algo, Category, Command, Event, Executor, JobRequest, Node, Override, Settings, Term,
    WorkerDefinition,
};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{Quota, QuotaUse, ZoneCalendar};
use fermata_pool::outcome::Reason;
use fermata_pool::quota::{JobOptions, Rate};
use fermata_pool::time::{Boundaries, Instant};

use super::accounts::{Booking, Ledger, Placement};
use super::coverage::Case;
use super::events::{Controls, Pause};
use super::families::Level;
use super::job_spec;
use super::lanes::{Flow, FlowState, Migration};
use super::reservations::Reservation;
use super::triggers::TriggerFact;
use super::turns::{Place, Queue};
use super::waiting_jobs::Promotion;
use super::windows::Window;

/// A job's place in submission order.
pub(crate) type Number = usize;
/// The name of a pool or bucket.
pub(crate) type Scope = Rc<str>;

/// The gate that blocks the head of a queue (S20).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    Event,
    TenantSlot(Scope),
    Slot(Scope),
    Rate(Scope),
    Worker,
}

/// What a blocked head waits for, and what it keeps meanwhile (S93, S94).
#[derive(Clone, Debug)]
pub(crate) struct Wait {
    pub(crate) gate: Gate,
    /// Slots and rates.
    pub(crate) kept: Vec<Gate>,
    pub(crate) reservation: Option<Reservation>,
}

/// A job's snapshot of its definition, without its limits.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) event: Option<Box<str>>,
    pub(crate) priority: i8,
    pub(crate) params: Option<Box<[u8]>>,
    pub(crate) targets: Vec<Box<str>>,
    pub(crate) algo: Algo,
    pub(crate) executor: Executor,
    pub(crate) nodes: Vec<Node>,
    pub(crate) node_limits: Vec<Limit>,
    pub(crate) first_start: bool,
    pub(crate) workflow: bool,
    pub(crate) lease_s: u32,
    pub(crate) options: JobOptions,
    /// The submission's `Confirm`, `QueueTimeout`, `DedupKey`, `Replace` and `DelayMax`, or the take's `Lease`.
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) queue_timeout_s: Option<u64>,
    /// The request, if this is a take or a charge (S86).
    pub(crate) take: Option<QuotaUse>,
}

impl Plan {
    pub(crate) fn confirms(&self) -> bool {
        self.attributes.contains(&Attribute::Confirm)
    }

    pub(crate) fn replaces(&self) -> bool {
        self.attributes.contains(&Attribute::Replace)
    }
}

/// One start, with the ID and number of each window that it was charged to, and the units.
#[derive(Clone, Debug)]
pub(crate) struct Start {
    pub(crate) job: Number,
    pub(crate) attempt: u32,
    pub(crate) worker: Option<Box<str>>,
    pub(crate) taken: Vec<(Scope, usize, u64)>,
    pub(crate) deadline: Instant,
}

/// Something that happened.
#[derive(Clone, Debug)]
pub(crate) enum Fact {
    /// An entry advanced the time.
    Entry {
        index: u64,
        at: Instant,
        boundaries: Boundaries,
    },
    Takeover(Term),
    /// A command changed a definition, setting or override.
    Configured(Command),
    /// An override expired, or that of one limit changed (S141).
    Overridden(Scope, Box<Overrides>),
    /// A worker was seen in this incarnation.
    Seen {
        worker: Box<str>,
        incarnation: Box<str>,
    },
    Offline(Box<str>),
    Draining(Box<str>),
    CallerSeen(Number),
    Submitted {
        job: Number,
        request: Box<JobRequest>,
        plan: Box<Plan>,
    },
    Resolved {
        job: Number,
        limits: Vec<Limit>,
    },
    Warned {
        job: Number,
        what: String,
        differing: Vec<Number>,
    },
    Delayed {
        job: Number,
        due: Instant,
    },
    Queued(Number),
    /// A gate blocked a queue's head.
    Blocked(Number, Wait),
    /// The gate that a head waited for opened (S93).
    Cleared(Number, Gate),
    /// A job stopped being a managed head.
    Deposed(Number),
    /// A head of a quota got its tag, or a new place (S95).
    Placed(Placement),
    /// A clock or an account changed (S95).
    Booked(Ledger, Booking),
    /// Until this time, a pool's rates count as scarcer than its slots (S136).
    ScarceRates(Scope, Instant),
    /// A case that the scenarios must cover occurred.
    Reached(Case),
    /// A head is due for evaluation again (S64).
    Due(Number),
    /// A bucket or the worker gate woke its holder (S70).
    Contended(Gate),
    /// Queues took one new turn at a priority (S69, S70).
    Turn(Vec<Queue>, i8),
    TurnLost(Queue, i8),
    /// A head gave way outside a quota, and its lane took the flow's turn (S171).
    TurnJoined(Queue, i8, Place),
    /// A flow's state changed, or the flow became empty (S171).
    Flow(Flow, Option<FlowState>),
    /// A job that was queued at the rise to format 6 made progress toward its lane (S173).
    Migrated(Number, Migration),
    /// A job's mode does not abort it, as if it had been requeued (S101, S173, S186, S187).
    Exempted(Number),
    /// From here on, a head may be managed because of its lane, weight, event or promotion (S169).
    LanesCompete,
    /// A backoff's end changed, or it was cleared (S66).
    Backoff(Scope, Option<Instant>),
    /// An overrun of a job, or a take (S65, S72).
    Charged {
        scope: Scope,
        units: u64,
        job: Option<Number>,
    },
    /// A settlement returned a surplus (S65).
    Surplus {
        job: Number,
        attempt: u32,
        scope: Scope,
        units: u64,
    },
    /// A job was requeued by a throttle (S67).
    RequeuedByThrottle(Number),
    /// A job was requeued by an interruption (S75).
    Interrupted(Number),
    /// A lost attempt was requeued (S248).
    RequeuedByLoss(Number),
    /// A job's order to stop no longer applies (S248, S249).
    StopWithdrawn(Number),
    /// Whether a worker's active jobs are requeued if it is lost (S217).
    RequeueIfLost(Box<str>, bool),
    /// Whether an event is dedicated (S218).
    Dedicated(Box<str>, bool),
    /// Whether a worker chose its filter (S205).
    FilteredByWorker(Box<str>, bool),
    /// A job's active attempt failed on this worker, and is retried (S76).
    FailedOn(Number, Box<str>),
    /// A job's last attempt waits for another worker, at most until `due` (S204).
    AwaitsWorker {
        job: Number,
        due: Instant,
    },
    /// A promotion ended that wait for good.
    WorkerWaitEnded(Number),
    /// The attempt that is about to be retried was lost with its worker, or was not (S231).
    Lost(Number, bool),
    SuspectWaitEnded(Number),
    /// The worker cannot begin jobs, or can again (S232).
    Busy(Box<str>, bool),
    /// Whether a worker may expire from here on (S77).
    SelfRegistered(Box<str>, bool),
    /// The latest version of an event drops inherited rates (S73).
    DropsRates(Box<str>),
    /// The latest version of an event has this queue timeout (S88).
    QueueTimeout(Box<str>, u64),
    /// The leader supplied the boundaries of a period (S83).
    Calendar(ZoneCalendar),
    /// An edit or a job gave a window a new state, or moved it away (S82, S89).
    Rewritten(Scope, Option<Box<Window>>),
    /// An edit left nothing under the `quota:` ID of a shared rate (S82).
    Vacated(Scope),
    /// A job had to wait for a rate (S44).
    Throttled,
    /// A window opened. Windows are numbered in this order.
    Opened {
        scope: Scope,
        settings: Rate,
    },
    /// A window's settings became those of a later job (S26).
    SettingsChanged {
        scope: Scope,
        settings: Rate,
    },
    Started(Start),
    Confirmed(Number),
    /// A start was refunded.
    Refunded {
        job: Number,
        attempt: u32,
        scope: Scope,
        units: u64,
    },
    Requeued {
        job: Number,
        timeout: bool,
    },
    StopRequested {
        job: Number,
        reason: Reason,
    },
    Retried {
        job: Number,
        due: Instant,
    },
    Ended {
        job: Number,
        result: Result<i32, Reason>,
        code: Option<i32>,
    },
    Evicted(Number),
    /// A new job took the id of this retained one (S98).
    Renamed(Number, Box<str>),
    /// A job's queue timeout passed (S88).
    TimedOut(Number),
    /// A window was removed.
    Reset(Scope),
    /// An event's `max` changed (S182).
    EventMax(Box<str>, Option<u32>),
    /// A pause began, changed or ended (S183).
    Pause(Scope, Option<Pause>),
    /// A worker's event filter changed (S184).
    Filter(Box<str>, Vec<Box<str>>),
    /// A submission joined a job, and left a finished row (S101).
    Joined {
        row: Number,
        joined: Number,
    },
    Replaced(Number),
    /// A new job continues a wait that began at `since`, with the delay that is left of its own (S190).
    Continues {
        job: Number,
        since: Instant,
        delay_s: u64,
    },
    /// A new job took the ticket and promotion of another, and its place in a queue if it was in one (S189).
    Inherited {
        old: Number,
        new: Number,
    },
    /// A job left its queue, to enter it again with another sort key.
    Dequeued(Number),
    /// A join or a promotion gave a job this priority and place (S101, S187).
    Reordered(Number, i8, Option<Promotion>),
    RetryDeclined(Number),
    Trigger(TriggerFact),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Delayed(Instant),
    Queued,
    Starting,
    Active,
    Ended(Result<i32, Reason>),
}

/// A job as derived from the history.
#[derive(Clone, Debug)]
pub(crate) struct Job<'a> {
    pub(crate) number: Number,
    /// What stands for its submission order (S189).
    pub(crate) ticket: Number,
    pub(crate) waiting_since: Instant,
    pub(crate) request: &'a JobRequest,
    pub(crate) plan: &'a Plan,
    pub(crate) limits: Option<&'a [Limit]>,
    pub(crate) priority: i8,
    pub(crate) promotion: Option<Promotion>,
    /// Whether it is a take or a step, from format 7 (S195).
    pub(crate) is_nested_work: bool,
    /// Whether its event has a `max` or a pause.
    pub(crate) has_event_gate: bool,
    /// Whether a worker's filter lists its event.
    pub(crate) has_dedicated: bool,
    /// The job that it stands for, if it is only the row of a submission that joined one.
    pub(crate) joined: Option<Number>,
    pub(crate) is_replaced: bool,
    /// Whether it was replaced, or has declined its retry (S186, S188).
    pub(crate) is_last_attempt: bool,
    /// Until when its last attempt may wait for another worker, once it has begun to (S204).
    pub(crate) worker_wait: Option<Instant>,
    /// The attempts in a row that were lost with their workers (S231).
    pub(crate) losses: u32,
    pub(crate) waits_as_suspect: bool,
    /// The quota that governs the job at present (S80).
    pub(crate) quota: Option<&'a Quota>,
    /// That quota, and then its ancestors (S131).
    pub(crate) levels: Vec<Level<'a>>,
    pub(crate) has_relatives: bool,
    pub(crate) migration: Migration,
    pub(crate) phase: Phase,
    /// When its queue timeout ends, unless it has been active (S88).
    pub(crate) queue_deadline: Option<Instant>,
    /// Requeued and retried jobs are exempt from queue limits and `skip`.
    pub(crate) was_requeued: bool,
    /// False while a new job awaits admission, although its phase is `Queued`.
    pub(crate) in_queue: bool,
    pub(crate) attempt: u32,
    pub(crate) throttles: u32,
    pub(crate) timeouts: u32,
    pub(crate) retries: u32,
    /// The attempt that is starting or active, or the last.
    pub(crate) start: Option<&'a Start>,
    pub(crate) confirmed_at: Instant,
    pub(crate) ended_at: Instant,
    pub(crate) code: Option<i32>,
    pub(crate) stop: Option<Reason>,
    pub(crate) evicted: bool,
    renamed: Option<&'a str>,
    pub(crate) warnings: Vec<(&'a str, &'a [Number])>,
    pub(crate) lease: Lease,
}

/// The last replicated renewal and the takeover that it followed (S41).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) heard_at: Instant,
    pub(crate) seen_under: usize,
}

impl Lease {
    /// Only committed renewals count. The others stay in the leader's memory.
    fn hear(&mut self, now: Instant, takeovers: usize) {
        *self = Lease {
            heard_at: now,
            seen_under: takeovers,
        };
    }

    /// Restarts a lease that was renewed under the previous leader.
    fn take_over(&mut self, now: Instant, takeovers: usize) {
        if self.seen_under == takeovers - 1 {
            self.heard_at = now;
        }
    }
}

impl<'a> Job<'a> {
    pub(crate) fn submitted(
        number: Number,
        request: &'a JobRequest,
        plan: &'a Plan,
        lease: Lease,
    ) -> Job<'a> {
        let due = lease.heard_at.plus_s(request.delay_s.unwrap_or(0));
        Job {
            number,
            ticket: number,
            waiting_since: lease.heard_at,
            request,
            plan,
            limits: None,
            priority: plan.priority,
            promotion: None,
            is_nested_work: false,
            has_event_gate: false,
            has_dedicated: false,
            joined: None,
            is_replaced: false,
            is_last_attempt: false,
            worker_wait: None,
            losses: 0,
            waits_as_suspect: false,
            quota: None,
            levels: Vec::new(),
            has_relatives: false,
            migration: Migration::Pending,
            phase: Phase::Queued,
            queue_deadline: plan.queue_timeout_s.map(|timeout_s| due.plus_s(timeout_s)),
            was_requeued: false,
            in_queue: false,
            attempt: 0,
            throttles: 0,
            timeouts: 0,
            retries: 0,
            start: None,
            confirmed_at: lease.heard_at,
            ended_at: lease.heard_at,
            code: None,
            stop: None,
            evicted: false,
            renamed: None,
            warnings: Vec::new(),
            lease,
        }
    }

    pub(crate) fn id(&self) -> &str {
        self.renamed.unwrap_or(&self.request.id)
    }

    pub(crate) fn is_take(&self) -> bool {
        self.plan.take.is_some()
    }

    /// The length of the caller's lease. A take has one only if it asks for it (S116).
    pub(crate) fn lease_s(&self) -> Option<u32> {
        if self.is_take() {
            return find_attribute!(&self.plan.attributes, Lease).copied();
        }
        (self.plan.executor == Executor::Caller).then_some(self.plan.lease_s)
    }

    pub(crate) fn tenant(&self) -> Option<&str> {
        self.plan.options.tenant.as_deref()
    }

    pub(crate) fn weight(&self) -> u64 {
        job_spec::weight(self.limits.expect("resolved")).into()
    }

    pub(crate) fn is_final(&self) -> bool {
        matches!(self.phase, Phase::Ended(_))
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Starting | Phase::Active)
    }

    /// The worker of the attempt that is starting or active.
    pub(crate) fn worker(&self) -> Option<&str> {
        let start = self.start.filter(|_| self.is_running())?;
        start.worker.as_deref()
    }

    /// Whether the job's targets name this worker (S18).
    pub(crate) fn targets(&self, worker: &WorkerDefinition) -> bool {
        let targets = &self.plan.targets;
        let names =
            |target: &str| *target == *worker.id || worker.groups.iter().any(|it| **it == *target);
        targets.is_empty() || targets.iter().any(|target| names(target))
    }

    /// The sort key in the queue (S19).
    pub(crate) fn order(&self) -> (i16, i16, Number) {
        let level = self.level_of_promotion();
        (-i16::from(self.priority), -level, self.ticket)
    }

    pub(crate) fn level_of_promotion(&self) -> i16 {
        self.promotion.map_or(0, |promotion| promotion.level)
    }

    /// How many jobs there were once it was submitted, or fewer if it was promoted (S187).
    pub(crate) fn age(&self) -> usize {
        usize::try_from(self.signed_age()).unwrap_or(0)
    }

    /// Its age, and what breaks ties.
    pub(crate) fn seniority(&self) -> (isize, Number) {
        (self.signed_age(), self.ticket)
    }

    /// Promotions among the first jobs take it below 0, where it only breaks ties.
    pub(crate) fn signed_age(&self) -> isize {
        let own = self.ticket.cast_signed() + 1;
        self.promotion.map_or(own, |it| it.age)
    }
}

/// A worker as derived from the history.
#[derive(Clone, Debug)]
pub(crate) struct Worker<'a> {
    pub(crate) definition: &'a WorkerDefinition,
    pub(crate) online: bool,
    pub(crate) draining: bool,
    pub(crate) is_busy: bool,
    pub(crate) incarnations: Vec<&'a str>,
    pub(crate) lease: Lease,
}

/// The definition that a command edits, and whether it exists afterwards.
fn edited(command: &Command) -> Option<(&'static str, &str, bool)> {
    Some(match command {
        Command::PutEvent { event, .. } => ("event", &event.id, true),
        Command::DeleteEvent { event, .. } => ("event", event, false),
        Command::PutCategory { category, .. } => ("category", &category.id, true),
        Command::DeleteCategory { category, .. } => ("category", category, false),
        Command::PutWorker { worker, .. } => ("server", &worker.id, true),
        Command::DeleteWorker { worker, .. } => ("server", worker, false),
        Command::PutSettings { .. } => ("settings", "", true),
        Command::PutQuota { quota, .. } => ("quota", &quota.name, true),
        Command::DeleteQuota { quota, .. } => ("quota", quota, false),
        _ => return None,
    })
}

/// Applies a command to the list of quotas.
pub(crate) fn update_quotas<'a>(quotas: &mut Vec<&'a Quota>, command: &'a Command) {
    match command {
        Command::PutQuota { quota, .. } => {
            quotas.retain(|it| it.name != quota.name);
            quotas.push(quota);
        }
        Command::DeleteQuota { quota, .. } => quotas.retain(|it| it.name != *quota),
        _ => {}
    }
}

/// The naive implementation: a list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Model {
    pub(crate) facts: Vec<Fact>,
    /// The retained receipts, oldest first (S119).
    pub(crate) receipts: Vec<super::receipts::Receipt>,
}

impl Model {
    /// The index, timestamp and boundaries of the current entry.
    pub(crate) fn entry(&self) -> (u64, Instant, Boundaries) {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::Entry {
                index,
                at,
                boundaries,
            } => Some((*index, *at, *boundaries)),
            _ => None,
        });
        last.unwrap_or_default()
    }

    pub(crate) fn now(&self) -> Instant {
        self.entry().1
    }

    pub(crate) fn term(&self) -> Term {
        let last = self.facts.iter().rev().find_map(|fact| match fact {
            Fact::Takeover(term) => Some(*term),
            _ => None,
        });
        last.unwrap_or_default()
    }

    pub(crate) fn takeovers(&self) -> usize {
        let takeovers = |fact: &&Fact| matches!(fact, Fact::Takeover(_));
        self.facts.iter().filter(takeovers).count()
    }

    /// Every job that was ever submitted, in submission order.
    pub(crate) fn jobs(&self) -> Vec<Job<'_>> {
        let mut jobs: Vec<Job<'_>> = Vec::new();
        let mut quotas: Vec<&Quota> = Vec::new();
        let (mut now, mut takeovers, mut format) = (Instant::EPOCH, 0, 0);
        let mut controls = Controls::default();
        for fact in &self.facts {
            match fact {
                Fact::Entry { at, .. } => now = *at,
                Fact::Takeover(_) => {
                    takeovers += 1;
                    for job in &mut jobs {
                        job.lease.take_over(now, takeovers);
                    }
                }
                Fact::Configured(Command::RaiseFormat { to }) => {
                    if format < 6 && *to >= 6 {
                        let others = jobs.iter_mut().filter(|job| !job.in_queue);
                        others.for_each(|job| job.migration = Migration::Done);
                    }
                    format = format.max(*to);
                }
                Fact::Migrated(job, migration) => jobs[*job].migration = *migration,
                Fact::Exempted(job) => jobs[*job].was_requeued = true,
                Fact::Configured(command) => update_quotas(&mut quotas, command),
                Fact::CallerSeen(job) => jobs[*job].lease.hear(now, takeovers),
                Fact::Submitted { job, request, plan } => {
                    let heard = Lease {
                        heard_at: now,
                        seen_under: takeovers,
                    };
                    jobs.push(Job::submitted(*job, request, plan, heard));
                    if format >= 6 {
                        jobs[*job].migration = Migration::Done;
                    }
                }
                Fact::Resolved { job, limits } => jobs[*job].limits = Some(limits),
                Fact::Warned {
                    job,
                    what,
                    differing,
                } => jobs[*job].warnings.push((what, differing)),
                Fact::Delayed { job, due } => jobs[*job].phase = Phase::Delayed(*due),
                Fact::Queued(job) => {
                    (jobs[*job].phase, jobs[*job].in_queue) = (Phase::Queued, true);
                }
                Fact::Started(start) => {
                    let job = &mut jobs[start.job];
                    (job.phase, job.in_queue) = (Phase::Starting, false);
                    job.attempt = start.attempt;
                    job.start = Some(start);
                    job.stop = None;
                }
                Fact::Confirmed(job) => {
                    let job = &mut jobs[*job];
                    (job.phase, job.confirmed_at, job.queue_deadline) = (Phase::Active, now, None);
                    if !job.plan.confirms() {
                        job.lease.hear(now, takeovers);
                    }
                }
                Fact::Requeued { job, timeout } => {
                    let job = &mut jobs[*job];
                    (job.phase, job.in_queue) = (Phase::Queued, true);
                    job.was_requeued = true;
                    job.timeouts += u32::from(*timeout);
                }
                Fact::Retried { job, due } => {
                    let job = &mut jobs[*job];
                    (job.phase, job.in_queue) = (Phase::Delayed(*due), false);
                    job.was_requeued = true;
                    job.retries += 1;
                    job.timeouts = 0;
                    job.stop = None;
                }
                Fact::Ended { job, result, code } => {
                    jobs[*job].code = *code;
                    (jobs[*job].phase, jobs[*job].in_queue) = (Phase::Ended(*result), false);
                    jobs[*job].ended_at = now;
                }
                Fact::EventMax(..) | Fact::Pause(..) | Fact::Filter(..) | Fact::Dedicated(..) => {
                    controls.note(fact);
                }
                other => note_change(&mut jobs, other, now),
            }
        }
        for job in &mut jobs {
            controls.mark(job);
            job.is_nested_work = format >= 7 && (job.is_take() || job.request.parent.is_some());
            if !quotas.is_empty() {
                job.govern(&self.facts, &quotas, format >= 5);
            }
        }
        jobs
    }

    pub(crate) fn job(&self, number: Number) -> Job<'_> {
        self.jobs().swap_remove(number)
    }

    /// Looks up a job that has not been evicted (S47).
    pub(crate) fn job_named(&self, id: &str) -> Option<Job<'_>> {
        let mut jobs = self.jobs();
        jobs.retain(|job| !job.evicted && job.id() == id);
        jobs.pop()
    }

    /// An event and its revision.
    pub(crate) fn event(&self, id: &str) -> Option<(&Event, u64)> {
        self.latest_definition(|command| match command {
            Command::PutEvent { event, .. } if *event.id == *id => Some(Some(&**event)),
            Command::DeleteEvent { event, .. } if **event == *id => Some(None),
            _ => None,
        })
    }

    pub(crate) fn category(&self, id: &str) -> Option<(&Category, u64)> {
        self.latest_definition(|command| match command {
            Command::PutCategory { category, .. } if *category.id == *id => Some(Some(&**category)),
            Command::DeleteCategory { category, .. } if **category == *id => Some(None),
            _ => None,
        })
    }

    /// Whether any existing event is in the category.
    pub(crate) fn has_events(&self, category: &str) -> bool {
        self.facts.iter().any(|fact| match fact {
            Fact::Configured(Command::PutEvent { event, .. }) => {
                let now = self.event(&event.id);
                now.is_some_and(|(event, _)| event.category.as_deref() == Some(category))
            }
            _ => false,
        })
    }

    pub(crate) fn worker_definition(&self, id: &str) -> Option<(&WorkerDefinition, u64)> {
        self.latest_definition(|command| match command {
            Command::PutWorker { worker, .. } if *worker.id == *id => Some(Some(worker)),
            Command::DeleteWorker { worker, .. } if **worker == *id => Some(None),
            _ => None,
        })
    }

    pub(crate) fn override_of(&self, name: &str) -> Option<&Override> {
        let mut found = None;
        for fact in &self.facts {
            if let Some((scope, sizes)) = override_change(fact)
                && *scope == *name
            {
                found = sizes;
            }
        }
        found
    }

    pub(crate) fn settings(&self) -> Settings {
        let (settings, _) = self.stored_settings();
        settings.cloned().unwrap_or_default()
    }

    /// The settings, if they were ever set, and their revision.
    pub(crate) fn stored_settings(&self) -> (Option<&Settings>, u64) {
        let value = self.latest_definition(|command| match command {
            Command::PutSettings { settings, .. } => Some(Some(&**settings)),
            _ => None,
        });
        value.map_or((None, 0), |(settings, edits)| (Some(settings), edits))
    }

    /// A definition's latest value and revision. Revisions start above all those deleted before its
    /// creation.
    pub(crate) fn latest_definition<'a, T>(
        &'a self,
        select: impl Fn(&'a Command) -> Option<Option<&'a T>>,
    ) -> Option<(&'a T, u64)> {
        let mut last = None;
        let mut revisions = BTreeMap::new();
        let mut deleted = 0;
        for fact in &self.facts {
            let Fact::Configured(command) = fact else {
                continue;
            };
            let mut revision = 0;
            match edited(command) {
                Some((kind, id, true)) => {
                    let first = if kind == "settings" { 0 } else { deleted };
                    let known = revisions.entry((kind, id)).or_insert(first);
                    *known += 1;
                    revision = *known;
                }
                Some((kind, id, false)) => {
                    let gone = revisions.remove(&(kind, id));
                    deleted = deleted.max(gone.unwrap_or(0));
                }
                None => {}
            }
            if let Some(value) = select(command) {
                last = value.map(|value| (value, revision));
            }
        }
        last
    }

    /// Every worker that is defined, by id.
    pub(crate) fn workers(&self) -> Vec<Worker<'_>> {
        let mut workers: Vec<Worker<'_>> = Vec::new();
        let mut now = Instant::EPOCH;
        let mut takeovers = 0;
        for fact in &self.facts {
            match fact {
                Fact::Entry { at, .. } => now = *at,
                Fact::Takeover(_) => {
                    takeovers += 1;
                    for worker in &mut workers {
                        worker.lease.take_over(now, takeovers);
                    }
                }
                Fact::Configured(Command::PutWorker {
                    worker: definition, ..
                }) => match named(&mut workers, &definition.id) {
                    Some(worker) => {
                        worker.definition = definition;
                        worker.draining &= !definition.enabled;
                    }
                    None => workers.push(Worker {
                        definition,
                        online: false,
                        draining: false,
                        is_busy: false,
                        incarnations: Vec::new(),
                        lease: Lease::default(),
                    }),
                },
                Fact::Configured(Command::DeleteWorker { worker, .. }) => {
                    workers.retain(|it| *it.definition.id != **worker);
                }
                Fact::Seen {
                    worker,
                    incarnation,
                } => {
                    if let Some(worker) = named(&mut workers, worker) {
                        if worker.incarnations.last() != Some(&&**incarnation) {
                            worker.incarnations.push(incarnation);
                            worker.lease = Lease::default();
                            (worker.draining, worker.is_busy) = (false, false);
                        }
                        worker.online = true;
                        worker.lease.hear(now, takeovers);
                    }
                }
                Fact::Busy(worker, is_busy) => {
                    if let Some(worker) = named(&mut workers, worker) {
                        worker.is_busy = *is_busy;
                    }
                }
                Fact::Draining(worker) => {
                    if let Some(worker) = named(&mut workers, worker) {
                        worker.draining = true;
                    }
                }
                Fact::Offline(worker) => {
                    if let Some(worker) = named(&mut workers, worker) {
                        worker.online = false;
                    }
                }
                _ => {}
            }
        }
        workers.sort_by(|one, two| one.definition.id.cmp(&two.definition.id));
        workers
    }

    pub(crate) fn worker(&self, id: &str) -> Option<Worker<'_>> {
        let mut workers = self.workers();
        workers.retain(|worker| *worker.definition.id == *id);
        workers.pop()
    }
}

/// Applies a fact that only sets some fields of a job.
fn note_change<'a>(jobs: &mut [Job<'a>], fact: &'a Fact, now: Instant) {
    match fact {
        Fact::RequeuedByThrottle(job) => jobs[*job].throttles += 1,
        Fact::StopRequested { job, reason } => jobs[*job].stop = Some(*reason),
        Fact::StopWithdrawn(job) => jobs[*job].stop = None,
        Fact::Renamed(job, id) => jobs[*job].renamed = Some(id),
        Fact::Evicted(job) => jobs[*job].evicted = true,
        Fact::Joined { row, joined } => {
            let row = &mut jobs[*row];
            (row.joined, row.phase, row.ended_at) = (Some(*joined), Phase::Ended(Ok(0)), now);
        }
        Fact::Replaced(job) => (jobs[*job].is_replaced, jobs[*job].is_last_attempt) = (true, true),
        Fact::AwaitsWorker { job, due } => {
            let job = &mut jobs[*job];
            (job.phase, job.in_queue) = (Phase::Delayed(*due), false);
            job.worker_wait = Some(*due);
        }
        Fact::WorkerWaitEnded(job) => {
            let job = &mut jobs[*job];
            job.waits_as_suspect &= job.worker_wait.is_none();
            job.worker_wait = job.worker_wait.map(|_| now);
        }
        Fact::Lost(job, is_lost) => {
            let job = &mut jobs[*job];
            job.losses = if *is_lost { job.losses + 1 } else { 0 };
            (job.waits_as_suspect, job.worker_wait) = (*is_lost, None);
        }
        Fact::SuspectWaitEnded(job) => {
            (jobs[*job].waits_as_suspect, jobs[*job].worker_wait) = (false, None);
        }
        Fact::RetryDeclined(job) => jobs[*job].is_last_attempt = true,
        Fact::Continues {
            job,
            since,
            delay_s,
        } => {
            let job = &mut jobs[*job];
            job.waiting_since = *since;
            job.queue_deadline = job.plan.queue_timeout_s.map(|it| now.plus_s(delay_s + it));
        }
        Fact::Inherited { old, new } => {
            (jobs[*new].ticket, jobs[*new].promotion) = (jobs[*old].ticket, jobs[*old].promotion);
            jobs[*new].in_queue = std::mem::take(&mut jobs[*old].in_queue);
        }
        Fact::Dequeued(job) => jobs[*job].in_queue = false,
        Fact::Trigger(TriggerFact::Moved(job, _)) => {
            jobs[*job].queue_deadline = jobs[*job].plan.queue_timeout_s.map(|it| now.plus_s(it));
        }
        Fact::Reordered(job, priority, promotion) => {
            (jobs[*job].priority, jobs[*job].promotion) = (*priority, *promotion);
        }
        _ => {}
    }
}

fn named<'a, 'b>(workers: &'a mut [Worker<'b>], id: &str) -> Option<&'a mut Worker<'b>> {
    workers.iter_mut().find(|it| *it.definition.id == *id)
}

/// The override that a fact sets or removes.
pub(crate) fn override_change(fact: &Fact) -> Option<(&str, Option<&Override>)> {
    match fact {
        Fact::Configured(
            Command::PutOverride { scope, sizes } | Command::PutLargeOverride { scope, sizes, .. },
        ) => Some((scope, Some(sizes))),
        Fact::Configured(Command::DeleteOverride { scope }) => Some((scope, None)),
        Fact::Overridden(scope, overrides) => Some((scope, overrides.combined.as_ref())),
        _ => None,
    }
}
