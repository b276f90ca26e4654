//! Applies a log entry: advances time, then executes the commands in order (S36).
//!
//! Every command has an outcome. An entry from another leader term changes nothing (S39). Nor does a
//! rejected command, except that it wakes the heads that were put to sleep for it. Time and time zone
//! data come from the entry.
//!
//! One entry evaluates at most [`MOVES_PER_ENTRY_MAX`](crate::MOVES_PER_ENTRY_MAX) heads and due
//! jobs. If work remains, [`ClusterState::next_deadline`] asks for another entry immediately.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::violations::{self, Required};
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::engine::jobs::Completion;
use crate::engine::quotas::edit::legacy::override_steps;
use crate::engine::scopes::BackoffSender;
use crate::engine::{ClusterState, legacy};
use crate::model::attribute::{Attribute, check_attributes, find_attribute};
use crate::model::batch::PermitBatch;
use crate::model::command::{Command, Entry};
use crate::model::job::JobNumber;
use crate::model::legacy::commands::{legacy_command, upgrade};
use crate::model::limits::InvalidField;
use crate::model::outcome::{Applied, JobOutcome, NotLeader, Outcome, Refusal};
use crate::model::quota_controls::QuotaOverride;
use crate::schema::tables::Tables;

impl ClusterState {
    /// Enables or disables [`Applied::checks`]. The setting is not replicated, and costs nothing
    /// while disabled.
    pub fn record_rate_checks(&mut self, recorded: bool) {
        self.records_rate_checks = recorded;
    }

    /// Applies the log entry at `index`.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Applied {
        let mut context = ApplyContext::new(index, entry.commands.len());
        context.last_earlier_job = JobNumber(self.header.last.job);
        let takeover = self.takeover_in(entry);
        let outcomes = if takeover.is_some() || entry.term == self.header.term {
            self.advance_time(entry.stamp, &mut context);
            if let Some(attributes) = takeover {
                self.take_over(entry.term, attributes, &mut context);
            }
            let outcomes = self.execute_all(&entry.commands, &mut context);
            self.end_entry();
            Ok(outcomes)
        } else {
            Err(NotLeader {
                term: self.header.term,
            })
        };
        self.parts_mut().into_iter().for_each(Tables::seal);
        let (checks, traces) = context.checks.into_iter().unzip();
        Applied {
            index,
            at: self.now(),
            outcomes,
            moves: context.moves,
            checks,
            traces,
            evictions: self.jobs.take_evictions(),
        }
    }

    /// Frees what the entry has left unused, and samples the usage history.
    fn end_entry(&mut self) {
        if !self.is_partial {
            self.scopes().pack_tenants();
        }
        self.consume_changes();
        self.evict();
        self.recorder().end_entry();
        if !self.is_partial && !self.totals_agree() {
            violations::report();
        }
    }

    /// Executes a command without advancing time, for dry runs.
    pub(crate) fn apply_extra(&mut self, command: Command) {
        self.execute_all(&[command], &mut ApplyContext::new(0, 1));
    }

    fn execute_all(&mut self, commands: &[Command], context: &mut ApplyContext) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(commands.len());
        for command in commands {
            context.spec = None;
            let result = self.execute(command, context);
            self.finish_command(result, command.items(), &mut outcomes, context);
            // Checking after each command of a large batch would outlast a test cluster's election timeout.
            #[cfg(debug_assertions)]
            if commands.len() <= 256 {
                self.assert_invariants_if_small(context);
            }
        }
        outcomes
    }

    /// Runs the scheduler after a command, and then adds the outcomes of its `items`.
    fn finish_command(
        &mut self,
        result: Result<PendingOutcome, Refusal>,
        items: usize,
        outcomes: &mut Vec<Outcome>,
        context: &mut ApplyContext,
    ) {
        self.schedule(context);
        match result {
            Ok(PendingOutcome::Plain(outcome)) => outcomes.push(outcome),
            Ok(PendingOutcome::Job(number, repeated)) => {
                outcomes.push(self.outcome_of(number, repeated));
            }
            Ok(PendingOutcome::Items(all)) => outcomes.extend(all),
            Err(refusal) => outcomes.resize(outcomes.len() + items, Outcome::Refused(refusal)),
        }
    }

    fn permit_batch(
        &mut self,
        batch: &PermitBatch,
        context: &mut ApplyContext,
    ) -> Result<Vec<Outcome>, Refusal> {
        let mut outcomes = Vec::new();
        let mut execute = |state: &mut ClusterState| {
            batch.for_each(|command, attributes| {
                let result = state.dispatch(command, attributes, "", context);
                state.finish_command(result, 1, &mut outcomes, context);
            })
        };
        // A completion may read or correct the totals.
        let result = if batch.has_submissions() {
            self.with_deferred_totals(execute)
        } else {
            execute(self)
        };
        result.map(|()| outcomes).map_err(Refusal::Invalid)
    }

    /// Adds the starts of `work` to the totals of the ledger and the history once, at its end. It must not read them.
    pub(super) fn with_deferred_totals<R>(
        &mut self,
        work: impl FnOnce(&mut ClusterState) -> R,
    ) -> R {
        self.ledger.defer_totals();
        self.usage.defer_totals();
        let result = work(self);
        self.ledger.flush_totals();
        self.usage.flush_totals();
        result
    }

    fn outcome_of(&self, number: JobNumber, repeated: bool) -> Outcome {
        match self.jobs.get(number).required() {
            Some(job) => Outcome::Job(JobOutcome {
                job: Arc::clone(&job.id),
                status: self.gates().status_of(job),
                repeated,
            }),
            None => Outcome::Refused(Refusal::UnknownJob),
        }
    }

    /// Separates a command from its actor and attributes, executes it and audits it.
    fn execute(
        &mut self,
        command: &Command,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        command.check_format(self.header.format)?;
        let (actor, command) = match command {
            Command::By { actor, command } => (&**actor, &**command),
            other => ("", other),
        };
        let upgraded = matches!(command, legacy_command!()).then(|| upgrade(command.clone()));
        let (command, attributes) = upgraded.as_ref().unwrap_or(command).split_attributes();
        check_attributes(command, attributes).map_err(Refusal::Invalid)?;
        let of_event = self.definitions.attributes_to_store(command, attributes);
        let attributes = of_event.as_deref().unwrap_or(attributes);
        self.quota_editor().end_preparation(command);
        let draft = self.auditor().draft_audit_record(command, attributes);
        let outcome = self.dispatch(command, attributes, actor, context)?;
        if let Some(draft) = draft {
            let revision = match outcome {
                PendingOutcome::Plain(Outcome::Stored { revision }) => Some(revision),
                _ => None,
            };
            self.access
                .store_audit_record(actor, draft, revision, context.index, &mut self.header);
        }
        Ok(outcome)
    }

    /// The arms that return early have an outcome that is known only after the scheduler has run.
    fn dispatch(
        &mut self,
        command: &Command,
        attributes: &[Attribute],
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let outcome = match command {
            Command::Submit(job_request) => {
                return self.submit_scoped(job_request, attributes, actor, context);
            }
            Command::Started { job, attempt, from } => {
                return self.started(job, *attempt, from.as_ref(), context);
            }
            Command::Completed {
                job,
                attempt,
                code,
                description,
                from,
            } => {
                let completion = Completion {
                    job,
                    attempt: *attempt,
                    from: from.as_ref(),
                    code: *code,
                    description,
                };
                let outcome = self.complete_attempt(completion, attributes, context)?;
                if let Some(holder) = from
                    && attributes.contains(&Attribute::TakeNext)
                {
                    self.take_next(holder, context);
                }
                return Ok(outcome);
            }
            Command::Cancel { job } if attributes.contains(&Attribute::UnlessBegun) => {
                return self.cancel_unless_begun(job, context);
            }
            Command::Cancel { job } => {
                return self.cancel(job, attributes.contains(&Attribute::Force), context);
            }
            Command::AttemptMissing { job, attempt, from } => {
                return self.attempt_missing(job, *attempt, from, context);
            }
            Command::AttemptUnreceived { job, attempt, from } => {
                return self.attempt_unreceived(job, *attempt, from, context);
            }
            Command::DeclineRetry { job, attempt, from } => {
                return self.decline_retry(job, *attempt, from);
            }
            Command::UseQuota(request) => match find_attribute!(attributes, UsageId) {
                Some(id) => self.charge_usage(request, id, attributes),
                None => return self.use_quota_scoped(request, attributes, context),
            },
            Command::TakeBatch(batch) => {
                return self
                    .take_batch(batch, attributes, context)
                    .map(PendingOutcome::Items);
            }
            Command::PermitBatch(batch) => {
                return self.permit_batch(batch, context).map(PendingOutcome::Items);
            }
            Command::Promote { job, priority } => {
                return self.promote(job, *priority, attributes, actor, context);
            }
            Command::Pause { scope, for_s, note } => {
                self.start_pause(scope, *for_s, note, actor, context.index)
            }
            Command::Resume { scope } => self.resume(scope, actor, context.index),
            Command::Fire(firing) => return self.fire(firing, context),
            Command::Notify(notification) => {
                return self.submit_notification(notification, context);
            }
            Command::Step(request) => return self.submit_step(request, context),
            Command::Spawn(spawn) => self.spawn(spawn),
            Command::SubmitChildren { event, count } => {
                Ok(self.submit_children(event, *count, context))
            }
            Command::CancelChild(child) => return self.cancel_child(*child, context),
            Command::Dismiss(job) => return self.dismiss(*job),
            Command::AssignPlan(assignment) => {
                self.quota_editor().assign_plan(assignment, attributes)
            }
            Command::CallerSeen { job } => return self.caller_seen(job),
            Command::LeaseExpired { job } => return self.lease_expired(job, context),
            Command::StartActionFailed {
                job,
                attempt,
                description,
            } => return self.start_action_failed(job, *attempt, description, context),
            Command::PutOverride {
                scope,
                sizes: r#override,
            } => {
                let count = find_attribute!(attributes, Count).copied();
                self.scopes().put_override(scope, r#override, count, actor)
            }
            Command::AuditBulk(step) => self
                .access
                .audit_bulk_step(actor, step, context.index, &mut self.header)
                .map(|()| Outcome::Done),
            Command::OverrideQuota(request) => self.override_quota(request, actor, context),
            Command::ClearQuotaOverride(limits) => {
                let changes = self.quota_view().limits_to_clear(limits)?;
                self.change_limits(changes, actor, context.index);
                Ok(Outcome::Done)
            }
            Command::PutEvent { event, if_revision } => self.edit_event(&event.id, |state| {
                state.put_event(event, *if_revision, attributes)
            }),
            Command::DeleteEvent { event, if_revision } => {
                self.edit_event(event, |state| state.delete_event(event, *if_revision))
            }
            Command::ReleaseEvent { event } => self.release_event(event),
            Command::PutCategory {
                category,
                if_revision,
            } => self
                .definitions
                .put_category(category, *if_revision, &self.header),
            Command::DeleteCategory {
                category,
                if_revision,
            } => self
                .definitions
                .delete_category(category, *if_revision, &mut self.header),
            Command::PutQuota {
                quota,
                if_revision,
                calendars,
            } => self
                .quota_editor()
                .put_quota(quota, *if_revision, calendars, attributes),
            Command::DeleteQuota { quota, if_revision } => {
                self.quota_editor().delete_quota(quota, *if_revision)
            }
            Command::Declare(declaration) => self.declare(declaration),
            Command::DeclareTask(declaration) => self.declare_task(declaration),
            Command::PrepareEdit { quota } => self.quota_editor().prepare_edit(quota),
            Command::SetCalendar(calendar) => self.quota_editor().set_calendar(calendar),
            Command::SetTime(change) => self.set_time(change, context),
            Command::PutSettings {
                settings,
                if_revision,
            } => self.put_settings(settings, *if_revision),
            Command::PutWorker {
                worker: worker_id,
                if_revision,
            } => self.put_worker(worker_id, *if_revision, attributes),
            Command::DeleteWorker {
                worker: worker_id,
                if_revision,
            } => self.delete_worker(worker_id, *if_revision, context),
            Command::WorkerSeen(holder) => self.worker_seen(holder, context),
            Command::WorkerOffline(holder) => self.worker_offline(holder, context),
            Command::WorkerLost(holder) => self.worker_lost(holder, context),
            Command::Reset { scope } => self.reset(scope),
            Command::ResetAll => self.reset_all(attributes),
            Command::ResetQuota(request) => self.quota_editor().reset_quota(request),
            Command::CreditQuota(request) => self.bookkeeper().credit_quota(request),
            Command::CountDenials(denials) => self.count_denials(denials),
            Command::BackOff { scope, for_s } => {
                let sender = BackoffSender::new(find_attribute!(attributes, Key), &self.access);
                self.scopes().back_off(scope, *for_s, sender)
            }
            Command::ClearBackoff { scope } => self.scopes().clear_backoff(scope),
            Command::Take(take) => self.take_from_bucket(take, context),
            Command::DeleteOverride { scope } => Ok(self.scopes().delete_override(scope)),
            Command::ResetStats => Ok(self.reset_stats()),
            Command::RaiseFormat { to } => Ok(legacy::raise_format(self, *to)),
            Command::SetFailedRetention { seconds } => self.jobs.set_failed_retention(*seconds),
            Command::SetMemoryBudget { bytes } => self.jobs.set_memory_budget(*bytes),
            Command::CreateKey(key) => self.add_key(key, attributes),
            Command::RevokeKey { key } => Ok(self.access.revoke_key(key)),
            Command::EndSession { key, ends_at } => {
                Ok(self.access.end_session(key, *ends_at, self.now()))
            }
            Command::RequireKeys(required) => Ok(self.access.require_keys(*required)),
            Command::ClaimWorker {
                worker: worker_id,
                key,
            } => self.claim_worker(worker_id, key),
            Command::WorkerTold {
                holder: worker,
                settings_revision,
            } => self.acknowledge_settings(worker, *settings_revision),
            Command::DrainWorker { worker: worker_id } => self.drain_worker(worker_id, context),
            Command::WorkerBusy { holder, is_busy } => self.worker_busy(holder, *is_busy, context),
            Command::RequeueIfLost(holder) => self.requeue_if_lost(holder),
            Command::RunAhead(request) => self.run_ahead(request, context),
            Command::WorkerDraining(holder) => self.worker_draining(holder, attributes, context),
            // The takeover ran before the commands, and Raft applies membership changes.
            Command::Takeover | Command::MembersChanged(_) => Ok(Outcome::Done),
            Command::By { .. } => Err(nested("two actors", "one actor")),
            Command::With { .. } | legacy_command!() => {
                Err(nested("two lists of attributes", "one list"))
            }
        };
        outcome.map(PendingOutcome::Plain)
    }

    fn override_quota(
        &mut self,
        request: &QuotaOverride,
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<Outcome, Refusal> {
        if self.features().overrides_each_limit() {
            let changes = self.quota_view().limits_to_override(request, actor)?;
            self.change_limits(changes, actor, context.index);
            return Ok(Outcome::Done);
        }
        // Each window gets its own audit record. They pass the same checks, so only the first can fail.
        for step in override_steps(self.gates(), request)? {
            let (actor, command) = (actor.into(), Box::new(step));
            self.execute(&Command::By { actor, command }, context)?;
        }
        Ok(Outcome::Done)
    }
}

fn nested(given: &str, allowed: &str) -> Refusal {
    Refusal::Invalid(InvalidField::new("command", given, allowed))
}
