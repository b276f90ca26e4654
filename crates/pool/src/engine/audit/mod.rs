//! Drafts the audit record of each administrative command. It is stored on success (S53).
//!
//! Records are replicated state. The HTTP server names the actor by wrapping a command in
//! [`Command::By`]. Raft changes the membership itself; [`Command::MembersChanged`] only records it.
//!
//! Redefining a worker without a change leaves no record, because each does that at every start.

mod change;
mod diff;
mod discards;
mod legacy;

use alloc::boxed::Box;
use alloc::string::{String, ToString};

use crate::engine::audit::change::{Change, CountedOverride, EventVersion};
use crate::engine::scopes::BackoffSender;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::audit::{Action, Field};
use crate::model::command::{Command, MemberChange};
use crate::model::definitions::Category;
use crate::model::id::QuotaWindow;
use crate::model::ledger::QuotaCredit;
use crate::model::legacy::commands::legacy_command;
use crate::model::named_quota::{Assignment, Quota, pool_of};
use crate::model::pause::Pause;
use crate::model::time_change::TimeChange;
use crate::model::worker::event_filter_of;
use crate::parts::access::{Access, AuditDraft};
use crate::parts::gates::Gates;
use crate::parts::windows::FullOverride;

/// The action, target and change of an audited command.
type Audited<'a> = (Action, Box<str>, Change<'a>);

/// Reads the state before a command, to say what the command will change.
#[derive(Clone, Copy)]
pub(super) struct Auditor<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) access: &'a Access,
}

impl<'a> Auditor<'a> {
    /// Returns `None` unless the command is administrative.
    pub(super) fn draft_audit_record(
        self,
        command: &Command,
        attributes: &[Attribute],
    ) -> Option<AuditDraft> {
        Some(self.draft(self.audit_command(command, attributes)?))
    }

    /// The record of a change to the override of one limit (S141).
    pub(super) fn draft_limit_record(
        self,
        scope: &str,
        old: Option<&FullOverride>,
        new: Option<&FullOverride>,
    ) -> AuditDraft {
        let [old, new] = [old, new].map(|side| {
            let full = side?;
            let count = full.r#override.count.map(u64::from);
            Some((&full.r#override, full.large_count.or(count)))
        });
        self.draft(self.audit_override_from(scope, old, new))
    }

    /// The record of a pause that begins, changes or ends (S183).
    pub(super) fn draft_pause_record(
        self,
        scope: &str,
        old: Option<&Pause>,
        new: Option<&Pause>,
    ) -> AuditDraft {
        let action = new.map_or(Action::Resume, |_| Action::Pause);
        self.draft((action, scope.into(), Change::Pause(old, new)))
    }

    pub(super) fn draft_promotion_record(self, job: &str, old: i8, new: i8) -> AuditDraft {
        self.draft((Action::PromoteJob, job.into(), Change::Promotion(old, new)))
    }

    pub(super) fn draft_replacement_record(self, old: &str, new: &str) -> AuditDraft {
        self.draft((Action::ReplaceJob, old.into(), Change::Replacement(new)))
    }

    fn draft(self, (action, target, change): Audited<'_>) -> AuditDraft {
        let (text, values) = if self.gates.features().audits_values() {
            (String::new(), Some(diff::values(&change)))
        } else {
            (legacy::describe(&change), None)
        };
        AuditDraft {
            action,
            target,
            text,
            values,
        }
    }

    fn audited_event(self, id: &str) -> Option<EventVersion<'a>> {
        Some((
            &self.gates.definitions.event(id)?.event,
            self.gates.definitions.event_attributes(id),
        ))
    }

    fn audit_override(self, scope: &str, new: Option<CountedOverride<'a>>) -> Audited<'a> {
        let old = self.gates.windows.override_of(scope);
        let old = old.map(|r#override| (r#override, self.gates.windows.override_count(scope)));
        self.audit_override_from(scope, old, new)
    }

    fn audit_override_from(
        self,
        scope: &str,
        old: Option<CountedOverride<'a>>,
        new: Option<CountedOverride<'a>>,
    ) -> Audited<'a> {
        let action = new.map_or(Action::DeleteOverride, |_| Action::PutOverride);
        let defined = self.gates.features().has_quota_overrides().then(|| {
            (
                self.gates
                    .definitions
                    .quota_of_pool(scope)
                    .and_then(|quota| quota.max),
                self.gates.definitions.quota_rate_of(scope),
            )
        });
        (
            action,
            scope.into(),
            Change::Override(old, new, defined.unwrap_or_default()),
        )
    }

    fn audit_quota(self, name: &str, new: Option<Quota>) -> Audited<'a> {
        let old = self
            .gates
            .definitions
            .quota_named(name)
            .ok()
            .map(|(_, stored)| &stored.quota);
        let action = new
            .as_ref()
            .map_or(Action::DeleteQuota, |_| Action::PutQuota);
        (action, name.into(), Change::Quota(old, new.map(Box::new)))
    }

    fn audit_plan(self, assignment: &Assignment, attributes: &[Attribute]) -> Audited<'a> {
        let Assignment { quota, tenant, .. } = assignment;
        let pool = self
            .gates
            .definitions
            .pool_of_quota(quota)
            .unwrap_or_default();
        let old = (
            Some(self.gates.definitions.plan_of(quota, tenant).into()),
            self.gates.definitions.billing_day(pool, tenant),
        );
        (
            Action::AssignPlan,
            QuotaWindow::whole_tenant(quota, tenant).into(),
            Change::Plan(old, self.gates.definitions.assigned(assignment, attributes)),
        )
    }

    /// A repeated credit changes nothing, and leaves no record.
    fn audit_credit(self, request: &QuotaCredit) -> Option<Audited<'a>> {
        let quota = &self
            .gates
            .definitions
            .quota_named(&request.quota)
            .ok()?
            .1
            .quota;
        let (tenant, mut shown) = (request.tenant.as_deref(), Box::new(request.clone()));
        for rate in shown.rates.iter_mut().filter(|_| request.clears) {
            let scope = self.gates.windows.number(&quota.window_id(rate, tenant));
            let credit = scope.and_then(|scope| self.gates.windows.credit_at(scope));
            rate.count = credit.map_or(0, |(amount, _)| amount);
        }
        let action = if request.clears {
            Action::ClearCredits
        } else {
            Action::CreditQuota
        };
        let target = match tenant {
            Some(tenant) => QuotaWindow::whole_tenant(&quota.name, tenant),
            None => pool_of(&quota.name),
        };
        let is_new = request.repeats(self.gates.ledger).is_none();
        is_new.then(|| (action, target.into(), Change::Credit(shown)))
    }

    /// A backoff that ends no later than the one in effect changes nothing.
    fn audit_backoff(
        self,
        scope: &str,
        for_s: u64,
        attributes: &[Attribute],
    ) -> Option<Audited<'a>> {
        let old = self.gates.backoff_until(scope, self.gates.now());
        let until = BackoffSender::new(find_attribute!(attributes, Key), self.access)
            .end_of(for_s, self.gates.now());
        (self.gates.features().separates_routine_records() && Some(until) > old)
            .then(|| (Action::BackOff, scope.into(), Change::BackOff(old, until)))
    }

    fn audit_reset(self, command: &Command, attributes: &[Attribute]) -> Option<Audited<'a>> {
        let (action, target) = match command {
            Command::Reset { scope } => (Action::Reset, scope.clone()),
            Command::ResetQuota(request) => (Action::Reset, pool_of(&request.quota).into()),
            _ => (Action::ResetAll, "".into()),
        };
        let change = match command {
            _ if !self.gates.features().audits_discards() => Change::Reset,
            Command::Reset { scope } => Change::Discard(self.discards_of_scope(scope)),
            Command::ResetQuota(request) => Change::Discard(self.discards_of_quota(request)?),
            _ => {
                Change::Discard(self.discards_of_all(attributes.contains(&Attribute::KeepBudgets)))
            }
        };
        Some((action, target, change))
    }

    fn audit_cleared_backoff(self, scope: &str) -> Audited<'a> {
        let change = Change::ClearBackoff(self.gates.backoff_until(scope, self.gates.now()));
        (Action::ClearBackoff, scope.into(), change)
    }

    fn audit_event(self, command: &'a Command, attributes: &'a [Attribute]) -> Option<Audited<'a>> {
        Some(match command {
            Command::PutEvent { event, .. } => {
                let old = self.audited_event(&event.id);
                let change = Change::Event(old, Some((event, attributes)));
                (Action::PutEvent, event.id.clone(), change)
            }
            Command::DeleteEvent { event, .. } => {
                let change = Change::Event(self.audited_event(event), None);
                (Action::DeleteEvent, event.clone(), change)
            }
            Command::ReleaseEvent { event } if self.gates.fleet.is_dedicated(event) => {
                let change = Change::Flag(Field::Dedicated, true, false);
                (Action::PutEvent, event.clone(), change)
            }
            _ => return None,
        })
    }

    fn audit_time(self, change: &TimeChange) -> Audited<'a> {
        (
            Action::SetTime,
            "time".into(),
            Change::Time(self.gates.now(), change.to.at),
        )
    }

    fn audit_command(
        self,
        command: &'a Command,
        attributes: &'a [Attribute],
    ) -> Option<Audited<'a>> {
        Some(match command {
            Command::PutEvent { .. }
            | Command::DeleteEvent { .. }
            | Command::ReleaseEvent { .. } => self.audit_event(command, attributes)?,
            Command::PutCategory { category, .. } => {
                self.audit_category(&category.id, Some(category))
            }
            Command::DeleteCategory { category, .. } => self.audit_category(category, None),
            Command::PutQuota { quota, .. } => {
                self.audit_quota(&quota.name, Some(quota.with_fields_from(attributes)))
            }
            Command::AssignPlan(assignment) => self.audit_plan(assignment, attributes),
            Command::CreditQuota(request) => self.audit_credit(request)?,
            Command::BackOff { scope, for_s } => self.audit_backoff(scope, *for_s, attributes)?,
            Command::DeleteQuota { quota, .. } => self.audit_quota(quota, None),
            Command::PutSettings { settings, .. } => {
                let change = Change::Settings(&self.gates.header.settings, settings);
                (Action::PutSettings, "".into(), change)
            }
            Command::SetMemoryBudget { .. } | Command::SetFailedRetention { .. } => {
                self.audit_setting(command)?
            }
            Command::PutWorker { .. }
            | Command::DeleteWorker { .. }
            | Command::DrainWorker { .. } => self.audit_worker(command, attributes)?,
            Command::PutOverride { scope, sizes } => {
                let count = find_attribute!(attributes, Count).copied();
                let count = count.or(sizes.count.map(u64::from));
                self.audit_override(scope, Some((sizes, count)))
            }
            Command::DeleteOverride { scope } => self.audit_override(scope, None),
            Command::ClearBackoff { scope } => self.audit_cleared_backoff(scope),
            Command::Reset { .. } | Command::ResetAll | Command::ResetQuota(_) => {
                self.audit_reset(command, attributes)?
            }
            Command::SetTime(change) => self.audit_time(change),
            Command::ResetStats => (Action::ResetStats, "".into(), Change::Reset),
            Command::CreateKey(_) | Command::RevokeKey { .. } | Command::RequireKeys(_) => {
                self.audit_access(command, attributes)?
            }
            Command::MembersChanged(change) => audit_membership(change),
            Command::Takeover
            | Command::Submit(_)
            | Command::CountDenials(_)
            | Command::Take(_)
            | Command::UseQuota(_)
            | Command::TakeBatch(_)
            | Command::PermitBatch(_)
            | Command::SetCalendar(_)
            | Command::PrepareEdit { .. }
            | Command::Dismiss(_)
            | Command::Pause { .. }
            | Command::Resume { .. }
            | Command::Promote { .. }
            | Command::AuditBulk(_)
            | Command::OverrideQuota(_)
            | Command::ClearQuotaOverride(_)
            | Command::EndSession { .. }
            | Command::ClaimWorker { .. }
            | Command::Started { .. }
            | Command::Completed { .. }
            | Command::Cancel { .. }
            | Command::WorkerSeen(_)
            | Command::WorkerOffline(_)
            | Command::WorkerLost(_)
            | Command::AttemptMissing { .. }
            | Command::DeclineRetry { .. }
            | Command::Declare(_)
            | Command::DeclareTask(_)
            | Command::CallerSeen { .. }
            | Command::LeaseExpired { .. }
            | Command::WorkerDraining(_)
            | Command::WorkerBusy { .. }
            | Command::RequeueIfLost(_)
            | Command::RunAhead(_)
            | Command::AttemptUnreceived { .. }
            | Command::Spawn(_)
            | Command::SubmitChildren { .. }
            | Command::CancelChild(_)
            | Command::WorkerTold { .. }
            | Command::StartActionFailed { .. }
            | Command::RaiseFormat { .. }
            | Command::By { .. }
            | Command::With { .. }
            | Command::Fire(_)
            | Command::Notify(_)
            | Command::Step(_)
            | legacy_command!() => return None,
        })
    }

    fn audit_category(self, id: &str, new: Option<&'a Category>) -> Audited<'a> {
        let old = self.gates.definitions.category(id).map(|it| &it.category);
        let action = new.map_or(Action::DeleteCategory, |_| Action::PutCategory);
        (action, id.into(), Change::Category(old, new))
    }

    fn audit_worker(
        self,
        command: &'a Command,
        attributes: &'a [Attribute],
    ) -> Option<Audited<'a>> {
        let worker_of = |id: &str| {
            let (number, worker) = self.gates.fleet.worker_named(id).ok()?;
            Some((
                &worker.definition,
                self.gates.fleet.events_of(number).to_vec(),
            ))
        };
        Some(match command {
            Command::PutWorker { worker, .. } => {
                let events = event_filter_of(attributes);
                let (old, new) = (worker_of(&worker.id), Some((worker, events)));
                if old == new {
                    return None;
                }
                (
                    Action::PutWorker,
                    Box::from(&*worker.id),
                    Change::Worker(old, new),
                )
            }
            Command::DeleteWorker { worker, .. } => {
                let change = Change::Worker(worker_of(worker), None);
                (Action::DeleteWorker, worker.clone(), change)
            }
            Command::DrainWorker { worker } => {
                let change = Change::Drain(worker_of(worker)?.0);
                (Action::DrainWorker, worker.clone(), change)
            }
            _ => return None,
        })
    }

    /// What a command changes that sets one number outside the settings.
    fn audit_setting(self, command: &Command) -> Option<Audited<'a>> {
        let (target, field, old, new) = match *command {
            Command::SetMemoryBudget { bytes } => (
                "memory",
                Field::MemoryBudget,
                self.gates.jobs.budget_bytes(self.gates.features()),
                bytes,
            ),
            Command::SetFailedRetention { seconds } => (
                "retention",
                Field::FailedRetention,
                self.gates.jobs.failed_retention_s(self.gates.features()),
                seconds,
            ),
            _ => return None,
        };
        Some((
            Action::PutSettings,
            target.into(),
            Change::Setting(field, old?, new),
        ))
    }

    /// What a command about API keys changes, if anything.
    fn audit_access(
        self,
        command: &'a Command,
        attributes: &'a [Attribute],
    ) -> Option<Audited<'a>> {
        Some(match command {
            Command::CreateKey(key) if self.access.key(&key.id).is_none() => {
                let restrictions = find_attribute!(attributes, Restrictions);
                let new = (
                    &**key,
                    restrictions,
                    attributes.contains(&Attribute::ReadsBound),
                );
                (
                    Action::CreateKey,
                    Box::from(&*key.id),
                    Change::Key(None, Some(new)),
                )
            }
            Command::RevokeKey { key } => {
                let old = &*self.access.key(key)?.key;
                let old = (
                    old,
                    self.access.restrictions(old),
                    self.access.reads_bound(old),
                );
                (Action::RevokeKey, key.clone(), Change::Key(Some(old), None))
            }
            Command::RequireKeys(required) if *required != self.access.requires_keys() => {
                let change =
                    Change::Flag(Field::KeysRequired, self.access.requires_keys(), *required);
                (Action::PutSettings, "auth".into(), change)
            }
            _ => return None,
        })
    }
}

fn audit_membership(change: &MemberChange) -> Audited<'_> {
    let (action, node) = match *change {
        MemberChange::Added { node, .. } => (Action::AddMember, Some(node)),
        MemberChange::Removed { node } => (Action::RemoveMember, Some(node)),
        MemberChange::HandedOver { to, .. } => (Action::Transfer, to),
    };
    let target = node.map_or(String::new(), |node| node.to_string());
    (action, target.into(), Change::Members(change))
}
