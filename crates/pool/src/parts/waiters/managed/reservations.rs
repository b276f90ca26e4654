//! Sets a server's capacity aside for a head (S94).
//!
//! The server index counts a reservation as load, so later jobs need no check of their own. A
//! reservation ends whenever its server changes. Earlier heads then get the first offer, and the
//! head reserves again if it still has to wait.

use crate::model::job::{JobNumber, ServerNumber};
use crate::model::queue::{HeadGates, Rank, Reservation};
use crate::model::scope::Gate;
use crate::model::server::Server;
use crate::parts::fleet::SCANNED_MAX;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::{Scheduler, WaitersView};

impl<'a> WaitersView<'a> {
    /// Whether the job reserves a server while it waits for one, since lighter jobs could otherwise
    /// take each unit that comes free.
    pub(super) fn reserves_while_waiting(self, job: &Applicant) -> bool {
        job.interned.rules.weight > 1 && self.gates.header.features().schedules_fairly()
    }

    pub(super) fn server_to_reserve(
        self,
        job: &Applicant,
        rank: Rank,
    ) -> Option<(ServerNumber, &'a Server)> {
        let targeted = self.gates.fleet.targeted_by(&job.interned);
        let servers = targeted.take(SCANNED_MAX).filter_map(|number| {
            let server = self.gates.fleet.get(number)?;
            let reserver = self.waiters.managed.reserver(number);
            let is_large = server.definition.max_jobs >= Some(job.interned.rules.weight);
            let is_free = reserver.is_none_or(|other| other > rank);
            (server.is_available() && is_large && is_free).then_some((number, server))
        });
        servers.min_by_key(|(_, it)| (core::cmp::Reverse(it.room()), &it.definition.id))
    }

    /// Whether the head's reserved server has changed, or it lacks one and can have one now.
    pub(super) fn must_reserve_again(self, head: &ManagedHead) -> bool {
        let job = &head.job;
        match self.waiters.reservation_of(head.rank.job) {
            Some(reserved) => !self.gates.fleet.get(reserved.server).is_some_and(|server| {
                let load = (server.used, server.definition.max_jobs);
                load == (reserved.used, reserved.max_jobs)
                    && server.is_available()
                    && self.gates.fleet.is_targeted(reserved.server, &job.interned)
            }),
            None => {
                head.status.gate() == Gate::Server
                    && self.reserves_while_waiting(job)
                    && self.server_to_reserve(job, head.rank).is_some()
            }
        }
    }

    /// A server with room for the job that the job itself or a later head has reserved.
    pub(crate) fn reserved_server_for(self, job: &Applicant) -> Option<ServerNumber> {
        let managed = &self.waiters.managed;
        let mut reservations = managed.reservations().rev().peekable();
        reservations.peek()?;
        let rank = self.rank_of(job);
        // xyOps starts a job that fits, so an inline reservation delays jobs but aborts none.
        let features = self.gates.header.features();
        let would_abort = features.has_lanes()
            && !job.is_requeued
            && !job.is_triggered
            && !job.interned.has_queue(features)
            && !job.interned.waits_for_server(features);
        let yields = |reserver: &Rank| {
            let head = managed.get(reserver.job);
            *reserver >= rank || head.is_some_and(|head| !head.job.is_ranked())
        };
        let later = reservations.take_while(|(reserver, _)| *reserver >= rank || would_abort);
        let later = later
            .take(SCANNED_MAX)
            .filter(|(reserver, _)| yields(reserver));
        later.map(|(_, it)| it).find(|number| {
            let server = self.gates.fleet.get(*number);
            server.is_some_and(|server| {
                server.room() >= job.interned.rules.weight
                    && self.gates.fleet.is_targeted(*number, &job.interned)
            })
        })
    }

    /// Whether the server gate is open for a job that needs a server.
    pub(crate) fn has_server(self, job: &Applicant) -> bool {
        self.gates.fleet.server_for(&job.interned).is_some()
            || self.reserved_server_for(job).is_some()
    }
}

impl Scheduler<'_> {
    pub(super) fn index_reservation(&mut self, rank: Rank, number: ServerNumber) {
        let head = self.waiters.managed.get(rank.job);
        let weight = head.map(|head| head.job.interned.rules.weight);
        self.waiters.managed.set_reserver(number, Some(rank));
        self.waiters.managed.mark_obstructing(rank.job);
        self.fleet.set_reserved(number, weight);
    }

    pub(super) fn release_server(&mut self, job: JobNumber) {
        let stored = self.waiters.reservation_of(job);
        if let Some(Reservation { server, .. }) = stored {
            self.change_head_gates(job, |it| it.reservation = None);
            self.waiters.managed.set_reserver(server, None);
            self.fleet.set_reserved(server, None);
            self.offer_server(server);
        }
    }

    /// Changes a head's row, which exists only while it is not empty.
    pub(super) fn change_head_gates(
        &mut self,
        job: JobNumber,
        change: impl FnOnce(&mut HeadGates),
    ) {
        let rows = &mut self.waiters.tables.head_gates;
        let mut stored = rows.remove(&job).unwrap_or_default();
        change(&mut stored);
        if stored != HeadGates::default() {
            rows.insert(job, stored);
        }
    }
}
