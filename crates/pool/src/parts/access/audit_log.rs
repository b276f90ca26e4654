//! Stores audit records. From format 3, each kind has its own limit (S53, S110, S156).

use crate::model::access::Role;
use crate::model::audit::{
    ACTOR_BYTES_MAX, AUDIT_RECORDS_MAX, Action, AuditRecord, AuditValues, CHANGE_BYTES_MAX,
};
use crate::model::format::Features;
use crate::model::validation::truncate;
use crate::parts::access::Access;
use crate::schema::header::Header;
use alloc::boxed::Box;
use alloc::string::String;

/// A record prepared before its command runs, while the old values still exist.
pub(crate) struct AuditDraft {
    pub(crate) action: Action,
    pub(crate) target: Box<str>,
    pub(crate) text: String,
    pub(crate) values: Option<AuditValues>,
}

/// A record displaces only an older one of its kind, so that routine changes cannot erase the rare ones.
#[derive(Clone, Copy)]
enum RecordKind {
    Admin,
    NonAdmin,
    Assignment,
    Credit,
    Job,
    Backoff,
    NonAdminBackoff,
}

pub(super) const RECORD_KINDS: usize = RecordKind::NonAdminBackoff as usize + 1;

impl Access {
    /// The records numbered below `before`, or all of them, newest first.
    pub(crate) fn audit(&self, before: Option<u64>) -> impl Iterator<Item = (u64, &AuditRecord)> {
        let records = self.tables.audit.range(..before.unwrap_or(u64::MAX));
        records.rev().map(|(number, record)| (*number, &**record))
    }

    /// The before and after values of a record. Records written in format 1 have none.
    pub(crate) fn audit_values(&self, number: u64) -> Option<&AuditValues> {
        self.tables.audit_values.get(&number)
    }

    /// `revision` is that of the definition which the command stored, and `index` is its log index.
    pub(crate) fn store_audit_record(
        &mut self,
        actor: &str,
        draft: AuditDraft,
        revision: Option<u64>,
        index: u64,
        header: &mut Header,
    ) {
        header.last.audit += 1;
        let record = AuditRecord {
            at: header.now(),
            index,
            actor: truncate(actor, ACTOR_BYTES_MAX).into(),
            action: draft.action,
            target: draft.target,
            revision,
            change: truncate(&draft.text, CHANGE_BYTES_MAX).into(),
        };
        let number = header.last.audit;
        self.tables.audit.insert(number, Box::new(record));
        if let Some(values) = draft.values {
            self.tables.audit_values.insert(number, values);
        }
        self.retain_audit_record(number, actor, header.features());
    }

    /// Drops the oldest record of the same kind as the new one, if there are too many.
    fn retain_audit_record(&mut self, number: u64, actor: &str, features: Features) {
        if features.protects_admin_records() && self.is_non_admin(actor) {
            self.tables.non_admin_audit.insert(number, ());
        }
        let kind = self.kind_of_record(number, features);
        let records = &mut self.audit_kinds[kind as usize];
        records.insert(number);
        if records.len() > AUDIT_RECORDS_MAX
            && let Some(oldest) = records.pop_first()
        {
            self.tables.audit.remove(&oldest);
            self.tables.audit_values.remove(&oldest);
            self.tables.non_admin_audit.remove(&oldest);
        }
    }

    fn kind_of_record(&self, number: u64, features: Features) -> RecordKind {
        let action = self.tables.audit.get(&number).map(|record| record.action);
        let is_admins = self.tables.non_admin_audit.get(&number).is_none();
        match action.filter(|_| features.separates_routine_records()) {
            Some(Action::BackOff) if !is_admins => RecordKind::NonAdminBackoff,
            _ if !is_admins => RecordKind::NonAdmin,
            Some(Action::BackOff) => RecordKind::Backoff,
            Some(Action::PromoteJob | Action::ReplaceJob) => RecordKind::Job,
            Some(Action::AssignPlan) => RecordKind::Assignment,
            Some(Action::CreditQuota | Action::ClearCredits) => RecordKind::Credit,
            _ => RecordKind::Admin,
        }
    }

    /// Sorts the records by kind. Call this after a restore or a format upgrade.
    pub(crate) fn index_audit_records(&mut self, features: Features) {
        self.audit_kinds = Default::default();
        for (number, _) in self.tables.audit.iter() {
            let kind = self.kind_of_record(*number, features);
            self.audit_kinds[kind as usize].insert(*number);
        }
    }

    /// An actor is `KEY@ADDRESS`. The bootstrap key and anonymous senders are admins.
    fn is_non_admin(&self, actor: &str) -> bool {
        let key = actor.split_once('@').map_or(actor, |(key, _)| key);
        self.key(key).is_some_and(|it| it.key.role != Role::Admin)
    }
}
