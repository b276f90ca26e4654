//! Worker lifecycle: defined, online, offline, lost, draining and deleted (S42).

use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Holder;
use crate::model::definitions::WorkerDefinition;
use crate::model::id::check_id;
use crate::model::job::{JobNumber, RequeueCause, State, WorkerNumber};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::check_revision;
use crate::model::worker::event_filter_of;
use crate::parts::fleet::WorkerChange;
use alloc::boxed::Box;
use alloc::vec::Vec;

impl ClusterState {
    /// Drains a worker and disables it until it is enabled again.
    pub(crate) fn drain_worker(
        &mut self,
        worker: &str,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, _) = self.fleet.worker_named(worker)?;
        self.fleet.pin_worker(number);
        self.fleet
            .apply(number, WorkerChange::Disable, &self.header);
        Ok(self.drain(number, context))
    }

    pub(crate) fn worker_draining(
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

    pub(crate) fn requeue_if_lost(&mut self, holder: &Holder) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        self.fleet.set_requeues_if_lost(number, true);
        Ok(Outcome::Done)
    }

    pub(crate) fn worker_busy(
        &mut self,
        holder: &Holder,
        is_busy: bool,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        self.fleet.set_busy(number, is_busy, &self.header);
        if is_busy {
            self.requeue_starting(number, RequeueCause::WorkerBusy, context);
        } else {
            self.scheduler().offer_worker(number);
        }
        Ok(Outcome::Done)
    }

    /// Stops new assignments and requeues unconfirmed jobs.
    fn drain(&mut self, number: WorkerNumber, context: &mut ApplyContext) -> Outcome {
        self.fleet.apply(number, WorkerChange::Drain, &self.header);
        self.requeue_starting(number, RequeueCause::WorkerDraining, context);
        Outcome::Done
    }

    fn requeue_starting(
        &mut self,
        worker: WorkerNumber,
        cause: RequeueCause,
        context: &mut ApplyContext,
    ) {
        for number in Vec::from_iter(self.jobs.states().on_worker(worker)) {
            if self
                .jobs
                .get(number)
                .is_some_and(|job| matches!(job.state, State::Starting(_)))
            {
                self.requeue(number, cause, context);
            }
        }
    }

    /// The worker's active jobs, in submission order.
    fn active_at(&self, worker: WorkerNumber) -> impl Iterator<Item = JobNumber> {
        let is_active = |number: &JobNumber| {
            let job = self.jobs.get(*number);
            job.is_some_and(|job| matches!(job.state, State::Active(_)))
        };
        self.jobs.states().on_worker(worker).filter(is_active)
    }

    /// Ends the attempts of a worker that is gone.
    fn end_active(&mut self, worker: WorkerNumber, context: &mut ApplyContext) {
        for number in Vec::from_iter(self.active_at(worker)) {
            self.lose_attempt(number, worker, context);
        }
        self.fleet.set_requeues_if_lost(worker, false);
    }

    pub(in crate::engine) fn take_offline(&mut self, worker: WorkerNumber) {
        self.record_departure(worker);
        self.fleet
            .apply(worker, WorkerChange::Offline, &self.header);
    }

    pub(crate) fn worker_seen(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        check_id("incarnation", &holder.incarnation).map_err(Refusal::Invalid)?;
        let (number, worker) = self.fleet.worker_named(&holder.worker)?;
        if worker.superseded.contains(&holder.incarnation) {
            return Err(Refusal::Superseded);
        }
        let is_new = worker.incarnation.as_ref() != Some(&holder.incarnation);
        if is_new {
            // Go offline first, so that requeued jobs are not assigned to the old incarnation.
            self.take_offline(number);
            self.requeue_starting(number, RequeueCause::WorkerOffline, context);
            self.end_active(number, context);
            self.fleet.set_busy(number, false, &self.header);
        }
        let incarnation = &holder.incarnation;
        self.fleet
            .apply(number, WorkerChange::Seen { incarnation }, &self.header);
        if is_new {
            self.dedicate_events_of(number);
        }
        self.scheduler().offer_worker(number);
        Ok(Outcome::Done)
    }

    pub(crate) fn worker_offline(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        self.take_offline(number);
        self.requeue_starting(number, RequeueCause::WorkerOffline, context);
        Ok(Outcome::Done)
    }

    pub(crate) fn worker_lost(
        &mut self,
        holder: &Holder,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        self.worker_offline(holder, context)?;
        let number = self.fleet.check_incarnation(holder)?;
        self.end_active(number, context);
        Ok(Outcome::Done)
    }

    /// Deletes a worker unless it has active jobs. It may be unreachable, so those jobs
    /// keep their slots until the lease expires (S42).
    pub(crate) fn delete_worker(
        &mut self,
        worker: &str,
        if_revision: Option<u64>,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        let (number, stored) = self.fleet.worker_named(worker)?;
        check_revision(if_revision, stored.revision)?;
        if let Some(job) = self.active_at(number).next() {
            let job = self.jobs.get(job).map(|job| Box::from(&*job.id));
            return Err(Refusal::InUse {
                by: job.unwrap_or_default(),
            });
        }
        self.take_offline(number);
        self.requeue_starting(number, RequeueCause::WorkerOffline, context);
        self.fleet.remove_worker(number, &mut self.header);
        Ok(Outcome::Done)
    }

    pub(crate) fn put_worker(
        &mut self,
        definition: &WorkerDefinition,
        if_revision: Option<u64>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        definition.check().map_err(Refusal::Invalid)?;
        let known = self.fleet.capacity().number(&definition.id);
        let before = known.and_then(|number| self.fleet.get(number));
        let revision = self
            .header
            .next_revision(before.map(|worker| worker.revision), if_revision)?;
        let is_draining = before.is_some_and(|worker| worker.draining && worker.online);
        let source = self.authorizer().authorize_groups(definition, attributes)?;
        let takes_name = self.fleet.takes_name(definition);
        let may_expire = attributes.contains(&Attribute::SelfRegistered);
        let number = match known {
            Some(number) => number,
            None => self.fleet.add_worker(may_expire, &mut self.header)?,
        };
        let tasks = find_attribute!(attributes, Tasks);
        if (may_expire || tasks.is_some()) && self.fleet.tasks_of(number) != tasks {
            self.record_departure(number);
            self.fleet.set_tasks(number, tasks);
        }
        let filters = find_attribute!(attributes, EventFilters).map(|it| &**it);
        self.fleet
            .set_events(number, &event_filter_of(attributes), filters);
        self.fleet.apply(
            number,
            WorkerChange::Define {
                definition,
                revision,
            },
            &self.header,
        );
        // Without the drain, the registering worker would supersede the one that is finishing its jobs.
        if is_draining && may_expire && self.header.features().registration_keeps_drain() {
            self.fleet.apply(number, WorkerChange::Drain, &self.header);
        }
        self.fleet.set_group_source(number, source);
        if takes_name {
            self.reserve_worker_name(&definition.id);
        }
        if may_expire {
            self.dedicate_for_registration(number, attributes);
        } else {
            self.fleet.pin_worker(number);
        }
        self.scheduler().offer_worker(number);
        Ok(Outcome::Stored { revision })
    }

    /// Records that a worker now uses the lease of this settings revision.
    pub(crate) fn acknowledge_settings(
        &mut self,
        holder: &Holder,
        settings_revision: u64,
    ) -> Result<Outcome, Refusal> {
        let number = self.fleet.check_incarnation(holder)?;
        check_revision(Some(settings_revision), self.header.settings_revision)?;
        self.fleet
            .apply(number, WorkerChange::SettingsAcknowledged, &self.header);
        Ok(Outcome::Done)
    }
}
