//! Server lifecycle: online, offline, lost, draining and deleted (S42).

use crate::engine::context::ApplyContext;
use crate::engine::definitions::check_revision;
use crate::model::command::Holder;
use crate::model::id::check_id;
use crate::model::job::{JobNumber, PutBackCause, ServerNumber, State};
use crate::model::outcome::{Outcome, Reason, Refusal};
use crate::model::server::{SUPERSEDED_MAX, Server};
use crate::model::time::Instant;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::vec::Vec;

impl Pool {
    /// Drains a server and disables it until it is enabled again.
    pub(crate) fn drain_server(
        &mut self,
        server: &str,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.server_named(server)?;
        self.pin_server(number);
        self.change_server(number, |server| {
            if core::mem::replace(&mut server.definition.enabled, false) {
                server.revision += 1;
            }
        });
        Ok(self.drain(number, context))
    }

    /// Stops new assignments and requeues unconfirmed jobs.
    pub(crate) fn drain(&mut self, number: ServerNumber, context: &mut ApplyContext) -> Outcome {
        self.change_server(number, |server| server.draining = true);
        self.requeue_starting(number, PutBackCause::ServerDraining, context);
        Outcome::Done
    }

    /// Updates a server's row and reindexes it.
    pub(crate) fn change_server<R>(
        &mut self,
        number: ServerNumber,
        change: impl FnOnce(&mut Server) -> R,
    ) -> Option<R> {
        let fleet = &mut self.index.fleet;
        let (given, idleness_changed) = self.servers.change(&number, |server| {
            let was_idle = server.is_idle();
            let given = change(server);
            fleet.place(&server.definition.id, number, Some(server));
            (given, server.is_idle() != was_idle)
        })?;
        let managed = &mut self.index.managed;
        let reserver = managed.reserver(number);
        managed.to_recheck.extend(reserver.map(|it| it.job));
        if idleness_changed {
            self.reset_server_expiry(number);
        }
        Some(given)
    }

    /// Looks up a server, and checks that the incarnation is current (S42).
    pub(crate) fn check_incarnation(&self, holder: &Holder) -> Result<ServerNumber, Refusal> {
        let (number, server) = self.server_named(&holder.server)?;
        if server.incarnation.as_ref() == Some(&holder.incarnation) {
            Ok(number)
        } else {
            Err(Refusal::Superseded)
        }
    }

    /// The server's starting and active jobs, in launch order.
    fn held_numbers(&self, server: ServerNumber) -> Vec<JobNumber> {
        let all = (server, JobNumber(0))..=(server, JobNumber(u64::MAX));
        self.index
            .held
            .range(all)
            .map(|(_, number)| *number)
            .collect()
    }

    pub(crate) fn requeue_starting(
        &mut self,
        server: ServerNumber,
        cause: PutBackCause,
        context: &mut ApplyContext,
    ) {
        for number in self.held_numbers(server) {
            if self
                .jobs
                .get(&number)
                .is_some_and(|job| matches!(job.state, State::Starting(_)))
            {
                self.requeue(number, cause, context);
            }
        }
    }

    /// The server's active jobs, in launch order.
    fn active_at(&self, server: ServerNumber) -> impl Iterator<Item = JobNumber> {
        let is_active = |number: &JobNumber| {
            let job = self.jobs.get(number);
            job.is_some_and(|job| matches!(job.state, State::Active(_)))
        };
        self.held_numbers(server).into_iter().filter(is_active)
    }

    fn abort_active(&mut self, server: ServerNumber, context: &mut ApplyContext) {
        let active: Vec<JobNumber> = self.active_at(server).collect();
        for number in active {
            self.end(number, Err(Reason::ServerLost), "".into(), context);
        }
    }

    pub(super) fn server_seen(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        check_id("incarnation", &holder.incarnation).map_err(Refusal::Invalid)?;
        let (number, server) = self.server_named(&holder.server)?;
        if server.superseded.contains(&holder.incarnation) {
            return Err(Refusal::Superseded);
        }
        if server.incarnation.as_ref() != Some(&holder.incarnation) {
            // Go offline first, so that requeued jobs are not assigned to the old incarnation.
            self.change_server(number, |server| server.online = false);
            self.requeue_starting(number, PutBackCause::ServerOffline, context);
            self.abort_active(number, context);
        }
        let (now, takeovers) = (self.now(), self.header.takeovers);
        self.change_server(number, |server| {
            let incarnation = Some(holder.incarnation.clone());
            if server.incarnation != incarnation {
                server.draining = false;
                server.told_until = Instant::EPOCH;
                server
                    .superseded
                    .extend(core::mem::replace(&mut server.incarnation, incarnation));
                let surplus = server.superseded.len().saturating_sub(SUPERSEDED_MAX);
                server.superseded.drain(..surplus);
            }
            server.online = true;
            server.seen_under = takeovers;
            server.heard_at = now;
        });
        self.offer_server(number);
        Ok(Outcome::Done)
    }

    pub(super) fn server_offline(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let number = self.check_incarnation(holder)?;
        self.change_server(number, |server| server.online = false);
        self.requeue_starting(number, PutBackCause::ServerOffline, context);
        Ok(Outcome::Done)
    }

    pub(super) fn server_lost(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        self.server_offline(holder, context)?;
        let number = self.check_incarnation(holder)?;
        self.abort_active(number, context);
        Ok(Outcome::Done)
    }

    /// Deletes a server unless it has active jobs. Its worker may be unreachable, so those jobs
    /// keep their slots until the lease expires (S42).
    pub(super) fn delete_server(
        &mut self,
        server: &str,
        if_revision: Option<u64>,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, stored) = self.server_named(server)?;
        check_revision(if_revision, stored.revision)?;
        if let Some(job) = self.active_at(number).next() {
            let job = self.jobs.get(&job).map(|job| Box::from(&*job.id));
            return Err(Refusal::InUse {
                by: job.unwrap_or_default(),
            });
        }
        self.change_server(number, |server| server.online = false);
        self.requeue_starting(number, PutBackCause::ServerOffline, context);
        self.remove_server(number);
        Ok(Outcome::Done)
    }

    /// Removes the rows of a server that has no jobs.
    pub(super) fn remove_server(&mut self, number: ServerNumber) {
        self.pin_server(number);
        self.server_owners.remove(&number);
        self.group_sources.remove(&number);
        if let Some(gone) = self.servers.remove(&number) {
            self.retire_revision(gone.revision);
            let fleet = &mut self.index.fleet;
            fleet.define(number, &gone.definition.groups, &[]);
            fleet.place(&gone.definition.id, number, None);
        }
    }
}
