//! The audit log: one record for each administrative command that succeeded (S53).
//!
//! Records are replicated state. The HTTP server names the actor by wrapping a command in
//! [`Command::By`]. Raft changes the membership itself; [`Command::MembersChanged`] only records it.
//!
//! Redefining a server without a change leaves no record, because workers do that at every start.

mod change;
mod diff;
mod format1;

use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::audit::{
    ACTOR_BYTES_MAX, AUDIT_RECORDS_MAX, Action, AuditRecord, AuditValues, CHANGE_BYTES_MAX,
};
use crate::model::command::{Command, MemberChange};
use crate::model::definitions::Event;
use crate::model::format::AUDIT_VALUES;
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::validation::truncate;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use change::{Change, CountedOverride};

/// The action, target and change of an audited command.
type Audited<'a> = (Action, Box<str>, Change<'a>);

/// A record prepared before its command runs, while the old values still exist.
struct Draft {
    action: Action,
    target: Box<str>,
    text: String,
    values: Option<AuditValues>,
}

impl Pool {
    /// Executes a command, and records it if it is administrative.
    pub(crate) fn audited(
        &mut self,
        command: &Command,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        command.check_format(self.header.format)?;
        let (actor, command) = match command {
            Command::By { actor, command } => (&**actor, &**command),
            other => ("", other),
        };
        let draft = self.draft(command);
        let answer = self.command(command, context)?;
        if let Some(draft) = draft {
            self.record(actor, draft, &answer, context.index);
        }
        Ok(answer)
    }

    fn draft(&self, command: &Command) -> Option<Draft> {
        let (action, target, change) = self.change_of(command)?;
        let (text, values) = if self.header.format >= AUDIT_VALUES {
            (String::new(), Some(diff::values(&change)))
        } else {
            (format1::describe(&change), None)
        };
        Some(Draft {
            action,
            target,
            text,
            values,
        })
    }

    fn audited_event(&self, id: &str) -> Option<(&Event, bool)> {
        Some((&self.events.get(&id.into())?.event, self.inherits_rates(id)))
    }

    fn event_change<'a>(&'a self, event: &'a Event, inherits_rates: bool) -> Audited<'a> {
        let change = Change::Event(self.audited_event(&event.id), Some((event, inherits_rates)));
        (Action::PutEvent, event.id.clone(), change)
    }

    fn override_change<'a>(&'a self, scope: &str, new: Option<CountedOverride<'a>>) -> Audited<'a> {
        let old = self.override_of(scope);
        let old = old.map(|sizes| (sizes, self.override_count(scope)));
        let action = new.map_or(Action::DeleteOverride, |_| Action::PutOverride);
        (action, scope.into(), Change::Override(old, new))
    }

    fn backoff_change(&self, scope: &str) -> Audited<'_> {
        let change = Change::ClearBackoff(self.backoff_until(scope, self.now()));
        (Action::ClearBackoff, scope.into(), change)
    }

    fn change_of<'a>(&'a self, command: &'a Command) -> Option<Audited<'a>> {
        let category_of = |id| self.categories.get(id).map(|stored| &stored.category);
        let server_of = |id: &str| Some(&self.server_named(id).ok()?.1.definition);
        Some(match command {
            Command::PutEvent { event, .. } => self.event_change(event, true),
            Command::PutEventWith {
                event,
                inherit_rates,
                ..
            } => self.event_change(event, *inherit_rates),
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
            Command::PutSettings { settings, .. } => {
                let change = Change::Settings(&self.header.settings, settings);
                (Action::PutSettings, "".into(), change)
            }
            Command::SetMemoryBudget { bytes } => {
                let change = Change::MemoryBudget(self.budget_bytes()?, *bytes);
                (Action::PutSettings, "memory".into(), change)
            }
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
            Command::PutOverride { scope, sizes } => {
                self.override_change(scope, Some((sizes, sizes.count.map(u64::from))))
            }
            Command::PutLargeOverride {
                scope,
                sizes,
                count,
            } => self.override_change(scope, Some((sizes, Some(*count)))),
            Command::DeleteOverride { scope } => self.override_change(scope, None),
            Command::ClearBackoff { scope } => self.backoff_change(scope),
            Command::Reset { scope } => (Action::Reset, scope.clone(), Change::Reset),
            Command::ResetAll => (Action::ResetAll, "".into(), Change::Reset),
            Command::ResetStats => (Action::ResetStats, "".into(), Change::Reset),
            Command::CreateKey(key) if self.key(&key.id).is_none() => (
                Action::CreateKey,
                Box::from(&*key.id),
                Change::Key(None, Some(key)),
            ),
            Command::RevokeKey { key } => {
                let change = Change::Key(Some(&self.key(key)?.key), None);
                (Action::RevokeKey, key.clone(), change)
            }
            Command::RequireKeys(required) if *required != self.requires_keys() => {
                let change = Change::KeysRequired(self.requires_keys(), *required);
                (Action::PutSettings, "auth".into(), change)
            }
            Command::MembersChanged(change) => membership_change(change),
            Command::Takeover
            | Command::Launch(_)
            | Command::LaunchWith { .. }
            | Command::LaunchWithOptions { .. }
            | Command::CompletedWithReport { .. }
            | Command::BackOff { .. }
            | Command::Take(_)
            | Command::CreateKey(_)
            | Command::RequireKeys(_)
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
            | Command::By { .. } => return None,
        })
    }

    fn record(&mut self, actor: &str, draft: Draft, answer: &PendingOutcome, index: u64) {
        self.header.last.audit += 1;
        let record = AuditRecord {
            at: self.now(),
            index,
            actor: truncate(actor, ACTOR_BYTES_MAX).into(),
            action: draft.action,
            target: draft.target,
            revision: match answer {
                PendingOutcome::Plain(Outcome::Stored { revision }) => Some(*revision),
                _ => None,
            },
            change: truncate(&draft.text, CHANGE_BYTES_MAX).into(),
        };
        let number = self.header.last.audit;
        self.audit.insert(number, Box::new(record));
        if let Some(values) = draft.values {
            self.audit_values.insert(number, values);
        }
        // Numbers have no gaps.
        if let Some(beyond) = number.checked_sub(AUDIT_RECORDS_MAX as u64) {
            self.audit.remove(&beyond);
            self.audit_values.remove(&beyond);
        }
    }

    /// The records numbered below `before`, or all of them, newest first.
    pub fn audit(&self, before: Option<u64>) -> impl Iterator<Item = (u64, &AuditRecord)> {
        let records = self.audit.range(..before.unwrap_or(u64::MAX));
        records.rev().map(|(number, record)| (*number, &**record))
    }

    /// The before and after values of a record. Records written in format 1 have none.
    #[must_use]
    pub fn audit_values(&self, number: u64) -> Option<&AuditValues> {
        self.audit_values.get(&number)
    }
}

/// A command has one actor.
pub(crate) fn nested_actor() -> Refusal {
    Refusal::Invalid(InvalidField::new("command", "two actors", "one actor"))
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
