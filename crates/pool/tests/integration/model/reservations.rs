//! The model's worker capacity and reserved workers (S18, S94).

use super::history::{Fact, Gate, Job, Model, Number, Wait};
use super::turns::Head;
use fermata_pool::command::WorkerDefinition;

/// A reserved worker, as it was when the head chose it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Reservation {
    pub(crate) worker: Box<str>,
    load: u64,
    max_jobs: u64,
}

impl Model {
    /// The available workers that the job targets, by ID, with their load.
    pub(crate) fn targeted(&self, job: &Job<'_>) -> Vec<(&WorkerDefinition, u64)> {
        let jobs = self.jobs();
        let load = |id: &str| {
            let held = jobs.iter().filter(|other| other.worker() == Some(id));
            held.map(Job::weight).sum()
        };
        let mut workers = self.workers();
        workers.retain(|it| it.online && !it.draining && it.definition.enabled);
        workers.retain(|it| self.may_run(job, it.definition));
        let loads = workers.iter().map(|it| {
            let full = it.is_busy.then_some(u32::MAX.into());
            (
                it.definition,
                full.unwrap_or_else(|| load(&it.definition.id)),
            )
        });
        loads.collect()
    }

    /// The heads that reserve a worker, by rank.
    fn reservations(&self) -> Vec<(Head, &str)> {
        let reserves =
            |fact: &Fact| matches!(fact, Fact::Blocked(_, it) if it.reservation.is_some());
        if !self.facts.iter().any(reserves) {
            return Vec::new();
        }
        let waits = self.waits().into_iter();
        waits
            .filter_map(|(head, wait)| Some((head, &*wait.reservation.as_ref()?.worker)))
            .collect()
    }

    pub(crate) fn reserver(&self, worker: &str) -> Option<Number> {
        let mut reservations = self.reservations().into_iter();
        reservations.find(|it| it.1 == worker).map(|it| it.0.job)
    }

    /// The workers that could take a job now, by ID.
    pub(crate) fn eligible(&self, job: &Job<'_>) -> Vec<Box<str>> {
        let fits = |(worker, load): &(&WorkerDefinition, u64), reserved: u64| {
            let needed = load + reserved + job.weight();
            needed <= u64::from(worker.max_jobs.unwrap_or(u32::MAX))
        };
        let mut workers = self.targeted(job);
        workers.retain(|worker| fits(worker, 0));
        if workers.is_empty() {
            return Vec::new();
        }
        let mut others = self.reservations();
        others.retain(|(head, _)| head.job != job.number);
        let reserved = |id: &str| {
            let other = others.iter().find(|it| it.1 == id);
            other.map_or(0, |(head, _)| self.job(head.job).weight())
        };
        let free = workers.iter().filter(|it| fits(it, reserved(&it.0.id)));
        let free: Vec<Box<str>> = free.map(|it| Box::from(&*it.0.id)).collect();
        if !free.is_empty() {
            return free;
        }
        let last = others.iter().rfind(|(head, id)| {
            let yields = || self.would_abort(job) && !self.job(head.job).is_ranked();
            (self.rank(job) < head.rank || yields()) && workers.iter().any(|it| *it.0.id == **id)
        });
        Vec::from_iter(last.map(|it| it.1.into()))
    }

    /// The workers that have room for a job, without what heads have reserved.
    pub(crate) fn unreserved(&self, job: &Job<'_>) -> Vec<&WorkerDefinition> {
        let reservations = self.reservations();
        let fits = |(worker, load): &(&WorkerDefinition, u64)| {
            let reserver = reservations.iter().find(|it| *it.1 == *worker.id);
            let reserved = reserver.map_or(0, |(head, _)| self.job(head.job).weight());
            let needed = load + reserved + job.weight();
            needed <= u64::from(worker.max_jobs.unwrap_or(u32::MAX))
        };
        Vec::from_iter(self.targeted(job).into_iter().filter(fits).map(|it| it.0))
    }

    /// The workers that are large enough for a job and have a limit, by ID.
    fn reservable(&self, job: &Job<'_>) -> Vec<Reservation> {
        let as_reservation = |(worker, load): (&WorkerDefinition, u64)| {
            Some(Reservation {
                worker: Box::from(&*worker.id),
                load,
                max_jobs: Some(worker.max_jobs?.into()).filter(|max| *max >= job.weight())?,
            })
        };
        let workers = self.targeted(job).into_iter();
        workers.filter_map(as_reservation).collect()
    }

    /// The worker that a head reserves for this wait.
    pub(crate) fn reservation_for(&self, job: &Job<'_>, wait: &Wait) -> Option<Reservation> {
        if !(wait.kept.contains(&Gate::Worker) || wait.gate == Gate::Worker && job.weight() > 1) {
            return None;
        }
        let (rank, others) = (self.rank(job), self.reservations());
        let mut workers = self.reservable(job);
        workers.retain(|it| {
            !others
                .iter()
                .any(|(head, id)| **id == *it.worker && head.rank < rank)
        });
        // The first of those with the most free capacity.
        workers
            .into_iter()
            .min_by_key(|it| std::cmp::Reverse(it.max_jobs.saturating_sub(it.load)))
    }

    /// Whether a head's worker has changed, or it waits for one and can reserve one at last.
    pub(crate) fn reservation_is_stale(&self, job: &Job<'_>, wait: &Wait) -> bool {
        match &wait.reservation {
            Some(reservation) => !self.reservable(job).contains(reservation),
            None => wait.gate == Gate::Worker && self.reservation_for(job, wait).is_some(),
        }
    }
}
