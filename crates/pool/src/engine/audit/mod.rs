//! Drafts the audit record of each administrative command. It is stored on success (S53).
//!
//! Records are replicated state. The HTTP server names the actor by wrapping a command in
//! [`Command::By`]. Raft changes the membership itself; [`Command::MembersChanged`] only records it.
//!
//! Redefining a server without a change leaves no record, because workers do that at every start.

mod change;
mod diff;
mod discards;
mod legacy;

use alloc::boxed::Box;
use alloc::string::{String, ToString};

use crate::engine::Pool;
use crate::engine::audit::change::{Change, CountedOverride, EventVersion};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::audit::{Action, Field};
use crate::model::command::{Command, MemberChange};
use crate::model::id::QuotaWindow;
use crate::model::ledger::QuotaCredit;
use crate::model::legacy::commands::legacy_command;
use crate::model::named_quota::{Assignment, Quota, pool_of};
use crate::model::time_change::TimeChange;
use crate::parts::access::AuditDraft;
use crate::parts::windows::FullOverride;

/// The action, target and change of an audited command.
type Audited<'a> = (Action, Box<str>, Change<'a>);

impl Pool {
    /// Returns `None` unless the command is administrative.
    pub(super) fn draft_audit_record(
        &self,
        command: &Command,
        attributes: &[Attribute],
    ) -> Option<AuditDraft> {
        Some(self.draft(self.change_of(command, attributes)?))
    }

    /// The record of a change to the override of one limit (S141).
    pub(super) fn draft_limit_record(
        &self,
        scope: &str,
        old: Option<&FullOverride>,
        new: Option<&FullOverride>,
    ) -> AuditDraft {
        let [old, new] = [old, new].map(|side| {
            let full = side?;
            let count = full.r#override.count.map(u64::from);
            Some((&full.r#override, full.large_count.or(count)))
        });
        self.draft(self.override_change_from(scope, old, new))
    }

    fn draft(&self, (action, target, change): Audited<'_>) -> AuditDraft {
        let (text, values) = if self.features().audits_values() {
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

    fn audited_event(&self, id: &str) -> Option<EventVersion<'_>> {
        Some((
            &self.definitions.event(id)?.event,
            self.definitions.event_attributes(id),
        ))
    }

    fn override_change<'a>(&'a self, scope: &str, new: Option<CountedOverride<'a>>) -> Audited<'a> {
        let old = self.windows.override_of(scope);
        let old = old.map(|r#override| (r#override, self.windows.override_count(scope)));
        self.override_change_from(scope, old, new)
    }

    fn override_change_from<'a>(
        &'a self,
        scope: &str,
        old: Option<CountedOverride<'a>>,
        new: Option<CountedOverride<'a>>,
    ) -> Audited<'a> {
        let action = new.map_or(Action::DeleteOverride, |_| Action::PutOverride);
        let defined = self.features().has_quota_overrides().then(|| {
            (
                self.definitions
                    .quota_of_pool(scope)
                    .and_then(|quota| quota.max),
                self.definitions.quota_rate_of(scope),
            )
        });
        (
            action,
            scope.into(),
            Change::Override(old, new, defined.unwrap_or_default()),
        )
    }

    fn quota_change(&self, name: &str, new: Option<Quota>) -> Audited<'_> {
        let old = self
            .definitions
            .quota_named(name)
            .ok()
            .map(|(_, stored)| &stored.quota);
        let action = new
            .as_ref()
            .map_or(Action::DeleteQuota, |_| Action::PutQuota);
        (action, name.into(), Change::Quota(old, new.map(Box::new)))
    }

    fn plan_change(&self, assignment: &Assignment, attributes: &[Attribute]) -> Audited<'_> {
        let Assignment { quota, tenant, .. } = assignment;
        let pool = self.definitions.pool_of_quota(quota).unwrap_or_default();
        let old = (
            Some(self.definitions.plan_of(quota, tenant).into()),
            self.definitions.billing_day(pool, tenant),
        );
        (
            Action::AssignPlan,
            QuotaWindow::whole_tenant(quota, tenant).into(),
            Change::Plan(old, self.assigned(assignment, attributes)),
        )
    }

    /// A repeated credit changes nothing, and leaves no record.
    fn credit_change(&self, request: &QuotaCredit) -> Option<Audited<'_>> {
        let quota = &self.definitions.quota_named(&request.quota).ok()?.1.quota;
        let (tenant, mut shown) = (request.tenant.as_deref(), Box::new(request.clone()));
        for rate in shown.rates.iter_mut().filter(|_| request.clears) {
            let scope = self.windows.number(&quota.window_id(rate, tenant));
            let credit = scope.and_then(|scope| self.windows.credit_at(scope));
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
        let is_new = self.repeats_credit(request).is_none();
        is_new.then(|| (action, target.into(), Change::Credit(shown)))
    }

    /// A pause that ends no later than the one in effect changes nothing.
    fn pause_change(
        &self,
        scope: &str,
        for_s: u64,
        attributes: &[Attribute],
    ) -> Option<Audited<'_>> {
        let old = self.backoff_until(scope, self.now());
        let until = self.backoff_end(for_s, find_attribute!(attributes, Key));
        (self.features().separates_routine_records() && Some(until) > old)
            .then(|| (Action::BackOff, scope.into(), Change::BackOff(old, until)))
    }

    fn reset_change(&self, command: &Command, attributes: &[Attribute]) -> Option<Audited<'_>> {
        let (action, target) = match command {
            Command::Reset { scope } => (Action::Reset, scope.clone()),
            Command::ResetQuota(request) => (Action::Reset, pool_of(&request.quota).into()),
            _ => (Action::ResetAll, "".into()),
        };
        let change = match command {
            _ if !self.features().audits_discards() => Change::Reset,
            Command::Reset { scope } => Change::Discard(self.discards_of_scope(scope)),
            Command::ResetQuota(request) => Change::Discard(self.discards_of_quota(request)?),
            _ => {
                Change::Discard(self.discards_of_all(attributes.contains(&Attribute::KeepBudgets)))
            }
        };
        Some((action, target, change))
    }

    fn backoff_change(&self, scope: &str) -> Audited<'_> {
        let change = Change::ClearBackoff(self.backoff_until(scope, self.now()));
        (Action::ClearBackoff, scope.into(), change)
    }

    fn time_change(&self, change: &TimeChange) -> Audited<'_> {
        (
            Action::SetTime,
            "time".into(),
            Change::Time(self.now(), change.to.at),
        )
    }

    fn change_of<'a>(
        &'a self,
        command: &'a Command,
        attributes: &'a [Attribute],
    ) -> Option<Audited<'a>> {
        let category_of = |id| self.definitions.category(id).map(|stored| &stored.category);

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
            Command::PutCategory { category, .. } => {
                let change = Change::Category(category_of(&category.id), Some(category));
                (Action::PutCategory, category.id.clone(), change)
            }
            Command::DeleteCategory { category, .. } => {
                let change = Change::Category(category_of(category), None);
                (Action::DeleteCategory, category.clone(), change)
            }
            Command::PutQuota { quota, .. } => {
                self.quota_change(&quota.name, Some(quota.with_options_of(attributes)))
            }
            Command::AssignPlan(assignment) => self.plan_change(assignment, attributes),
            Command::CreditQuota(request) => self.credit_change(request)?,
            Command::BackOff { scope, for_s } => self.pause_change(scope, *for_s, attributes)?,
            Command::DeleteQuota { quota, .. } => self.quota_change(quota, None),
            Command::PutSettings { settings, .. } => {
                let change = Change::Settings(&self.header.settings, settings);
                (Action::PutSettings, "".into(), change)
            }
            Command::SetMemoryBudget { .. } | Command::SetFailedRetention { .. } => {
                self.setting_change(command)?
            }
            Command::PutServer { .. }
            | Command::DeleteServer { .. }
            | Command::DrainServer { .. } => self.server_change(command)?,
            Command::PutOverride {
                scope,
                sizes: r#override,
            } => {
                let count = find_attribute!(attributes, Count).copied();
                let count = count.or(r#override.count.map(u64::from));
                self.override_change(scope, Some((r#override, count)))
            }
            Command::DeleteOverride { scope } => self.override_change(scope, None),
            Command::ClearBackoff { scope } => self.backoff_change(scope),
            Command::Reset { .. } | Command::ResetAll | Command::ResetQuota(_) => {
                self.reset_change(command, attributes)?
            }
            Command::SetTime(change) => self.time_change(change),
            Command::ResetStats => (Action::ResetStats, "".into(), Change::Reset),
            Command::CreateKey(_) | Command::RevokeKey { .. } | Command::RequireKeys(_) => {
                self.access_change(command, attributes)?
            }
            Command::MembersChanged(change) => membership_change(change),
            Command::Takeover
            | Command::Launch(_)
            | Command::CountDenials(_)
            | Command::Take(_)
            | Command::UseQuota(_)
            | Command::TakeBatch(_)
            | Command::PermitBatch(_)
            | Command::SetCalendar(_)
            | Command::PrepareEdit { .. }
            | Command::Dismiss(_)
            | Command::AuditBulk(_)
            | Command::OverrideQuota(_)
            | Command::ClearQuotaOverride(_)
            | Command::EndSession { .. }
            | Command::ClaimServer { .. }
            | Command::Started { .. }
            | Command::Completed { .. }
            | Command::Cancel { .. }
            | Command::ServerSeen(_)
            | Command::ServerOffline(_)
            | Command::ServerLost(_)
            | Command::AttemptMissing { .. }
            | Command::CallerSeen { .. }
            | Command::LeaseExpired { .. }
            | Command::ServerDraining(_)
            | Command::ServerTold { .. }
            | Command::StartActionFailed { .. }
            | Command::RaiseFormat { .. }
            | Command::By { .. }
            | Command::With { .. }
            | legacy_command!() => return None,
        })
    }

    fn server_change<'a>(&'a self, command: &'a Command) -> Option<Audited<'a>> {
        let server_of = |id: &str| Some(&self.fleet.server_named(id).ok()?.1.definition);
        Some(match command {
            Command::PutServer { server, .. } => {
                let old = server_of(&server.id);
                if old == Some(server) {
                    return None;
                }
                let change = Change::Server(old, Some(server));
                (Action::PutServer, Box::from(&*server.id), change)
            }
            Command::DeleteServer { server, .. } => {
                let change = Change::Server(server_of(server), None);
                (Action::DeleteServer, server.clone(), change)
            }
            Command::DrainServer { server } => {
                let change = Change::Drain(server_of(server)?);
                (Action::DrainServer, server.clone(), change)
            }
            _ => return None,
        })
    }

    /// What a command changes that sets one number outside the settings.
    fn setting_change(&self, command: &Command) -> Option<Audited<'_>> {
        let (target, field, old, new) = match *command {
            Command::SetMemoryBudget { bytes } => (
                "memory",
                Field::MemoryBudget,
                self.jobs.budget_bytes(self.features()),
                bytes,
            ),
            Command::SetFailedRetention { seconds } => (
                "retention",
                Field::FailedRetention,
                self.jobs.failed_retention_s(self.features()),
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
    fn access_change<'a>(
        &'a self,
        command: &'a Command,
        attributes: &'a [Attribute],
    ) -> Option<Audited<'a>> {
        Some(match command {
            Command::CreateKey(key) if self.access.key(&key.id).is_none() => (
                Action::CreateKey,
                Box::from(&*key.id),
                Change::Key(None, Some((key, find_attribute!(attributes, Restrictions)))),
            ),
            Command::RevokeKey { key } => {
                let old = &*self.access.key(key)?.key;
                let change = Change::Key(Some((old, self.access.restrictions(old))), None);
                (Action::RevokeKey, key.clone(), change)
            }
            Command::RequireKeys(required) if *required != self.access.requires_keys() => {
                let change = Change::KeysRequired(self.access.requires_keys(), *required);
                (Action::PutSettings, "auth".into(), change)
            }
            _ => return None,
        })
    }
}

fn membership_change(change: &MemberChange) -> Audited<'_> {
    let (action, node) = match *change {
        MemberChange::Added { node, .. } => (Action::AddMember, Some(node)),
        MemberChange::Removed { node } => (Action::RemoveMember, Some(node)),
        MemberChange::HandedOver { to, .. } => (Action::Transfer, to),
    };
    let target = node.map_or(String::new(), |node| node.to_string());
    (action, target.into(), Change::Members(change))
}
