//! Server lifecycle: defined, online, offline, lost, draining and deleted (S42).

use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Holder;
use crate::model::definitions::ServerDefinition;
use crate::model::id::check_id;
use crate::model::job::{JobNumber, RequeueCause, ServerNumber, State};
use crate::model::outcome::{Outcome, Reason, Refusal};
use crate::model::preconditions::check_revision;
use crate::model::server::event_filter_of;
use crate::parts::fleet::ServerChange;
use alloc::boxed::Box;
use alloc::vec::Vec;

impl Pool {
    /// Drains a server and disables it until it is enabled again.
    pub(crate) fn drain_server(
        &mut self,
        server: &str,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.fleet.server_named(server)?;
        self.fleet.pin_server(number);
        self.fleet
            .apply(number, ServerChange::Disable, &self.header);
        Ok(self.drain(number, context))
    }

    pub(crate) fn server_draining(
        &mut self,
        holder: &Holder,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        if attributes.contains(&Attribute::RequeueIfLost) {
            self.fleet.set_requeues_if_lost(number, true);
        }
        Ok(self.drain(number, context))
    }

    /// Stops new assignments and requeues unconfirmed jobs.
    fn drain(&mut self, number: ServerNumber, context: &mut ApplyContext) -> Outcome {
        self.fleet.apply(number, ServerChange::Drain, &self.header);
        self.requeue_starting(number, RequeueCause::ServerDraining, context);
        Outcome::Done
    }

    fn requeue_starting(
        &mut self,
        server: ServerNumber,
        cause: RequeueCause,
        context: &mut ApplyContext,
    ) {
        for number in Vec::from_iter(self.jobs.states().on_server(server)) {
            if self
                .jobs
                .get(number)
                .is_some_and(|job| matches!(job.state, State::Starting(_)))
            {
                self.requeue(number, cause, context);
            }
        }
    }

    /// The server's active jobs, in launch order.
    fn active_at(&self, server: ServerNumber) -> impl Iterator<Item = JobNumber> {
        let is_active = |number: &JobNumber| {
            let job = self.jobs.get(*number);
            job.is_some_and(|job| matches!(job.state, State::Active(_)))
        };
        self.jobs.states().on_server(server).filter(is_active)
    }

    /// Ends the attempts of a worker that is gone.
    fn end_active(&mut self, server: ServerNumber, context: &mut ApplyContext) {
        let requeues = self.fleet.requeues_if_lost(server);
        self.fleet.set_requeues_if_lost(server, false);
        for number in Vec::from_iter(self.active_at(server)) {
            if requeues {
                self.interrupt_lost(number, context);
            } else {
                self.end(number, Err(Reason::ServerLost), "".into(), context);
            }
        }
    }

    pub(crate) fn server_seen(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        check_id("incarnation", &holder.incarnation).map_err(Refusal::Invalid)?;
        let (number, server) = self.fleet.server_named(&holder.server)?;
        if server.superseded.contains(&holder.incarnation) {
            return Err(Refusal::Superseded);
        }
        let is_new = server.incarnation.as_ref() != Some(&holder.incarnation);
        if is_new {
            // Go offline first, so that requeued jobs are not assigned to the old incarnation.
            self.fleet
                .apply(number, ServerChange::Offline, &self.header);
            self.requeue_starting(number, RequeueCause::ServerOffline, context);
            self.end_active(number, context);
        }
        let incarnation = &holder.incarnation;
        self.fleet
            .apply(number, ServerChange::Seen { incarnation }, &self.header);
        if is_new {
            self.dedicate_events_of(number);
        }
        self.scheduler().offer_server(number);
        Ok(Outcome::Done)
    }

    pub(crate) fn server_offline(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        self.fleet
            .apply(number, ServerChange::Offline, &self.header);
        self.requeue_starting(number, RequeueCause::ServerOffline, context);
        Ok(Outcome::Done)
    }

    pub(crate) fn server_lost(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        self.server_offline(holder, context)?;
        let number = self.fleet.check_incarnation(holder)?;
        self.end_active(number, context);
        Ok(Outcome::Done)
    }

    /// Deletes a server unless it has active jobs. Its worker may be unreachable, so those jobs
    /// keep their slots until the lease expires (S42).
    pub(crate) fn delete_server(
        &mut self,
        server: &str,
        if_revision: Option<u64>,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, stored) = self.fleet.server_named(server)?;
        check_revision(if_revision, stored.revision)?;
        if let Some(job) = self.active_at(number).next() {
            let job = self.jobs.get(job).map(|job| Box::from(&*job.id));
            return Err(Refusal::InUse {
                by: job.unwrap_or_default(),
            });
        }
        self.fleet
            .apply(number, ServerChange::Offline, &self.header);
        self.requeue_starting(number, RequeueCause::ServerOffline, context);
        self.fleet.remove_server(number, &mut self.header);
        Ok(Outcome::Done)
    }

    pub(crate) fn put_server(
        &mut self,
        definition: &ServerDefinition,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        definition.check().map_err(Refusal::Invalid)?;
        let known = self.fleet.capacity().number(&definition.id);
        let before = known.and_then(|number| self.fleet.get(number));
        let revision = self
            .header
            .next_revision(before.map(|server| server.revision), if_revision)?;
        let is_draining = before.is_some_and(|server| server.draining && server.online);
        let source = self.authorizer().authorize_groups(definition, attributes)?;
        let takes_name = self.fleet.takes_name(definition);
        let may_expire = attributes.contains(&Attribute::SelfRegistered);
        let number = match known {
            Some(number) => number,
            None => self.fleet.add_server(may_expire, &mut self.header)?,
        };
        let filters = find_attribute!(attributes, EventFilters).map(|it| &**it);
        self.fleet
            .set_events(number, &event_filter_of(attributes), filters);
        self.fleet.apply(
            number,
            ServerChange::Define {
                definition,
                revision,
            },
            &self.header,
        );
        // Without the drain, the registering worker would supersede the one that is finishing its jobs.
        if is_draining && may_expire && self.header.features().registration_keeps_drain() {
            self.fleet.apply(number, ServerChange::Drain, &self.header);
        }
        self.fleet.set_group_source(number, source);
        if takes_name {
            self.reserve_server_name(&definition.id);
        }
        if may_expire {
            self.dedicate_for_registration(number, attributes);
        } else {
            self.fleet.pin_server(number);
        }
        self.scheduler().offer_server(number);
        Ok(Outcome::Stored { revision })
    }

    /// Records that a worker now uses the lease of this settings revision.
    pub(crate) fn acknowledge_settings(
        &mut self,
        worker: &Holder,
        settings_revision: u64,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(worker)?;
        check_revision(Some(settings_revision), self.header.settings_revision)?;
        self.fleet
            .apply(number, ServerChange::SettingsAcknowledged, &self.header);
        Ok(Outcome::Done)
    }
}
