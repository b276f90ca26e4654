//! Bounds the audit log, so that only admins can displace admins' records (S53, S110).

use crate::model::access::Role;
use crate::model::audit::AUDIT_RECORDS_MAX;
use crate::state::Pool;

impl Pool {
    /// Drops the oldest record of the same kind as the new one, if there are too many.
    pub(super) fn retain_audit_record(&mut self, number: u64, actor: &str) {
        let oldest = if self.features().protects_admin_records() && self.is_non_admin(actor) {
            self.non_admin_audit.insert(number, ());
            let oldest = self.non_admin_audit.iter().next().map(|(it, ())| *it);
            oldest.filter(|_| self.non_admin_audit.len() > AUDIT_RECORDS_MAX)
        } else if self.audit.len() - self.non_admin_audit.len() > AUDIT_RECORDS_MAX {
            let mut numbers = self.audit.iter().map(|(it, _)| *it);
            numbers.find(|it| self.non_admin_audit.get(it).is_none())
        } else {
            None
        };
        if let Some(oldest) = oldest {
            self.audit.remove(&oldest);
            self.audit_values.remove(&oldest);
            self.non_admin_audit.remove(&oldest);
        }
    }

    /// An actor is `KEY@ADDRESS`. The bootstrap key and anonymous senders are admins.
    fn is_non_admin(&self, actor: &str) -> bool {
        let key = actor.split_once('@').map_or(actor, |(key, _)| key);
        self.key(key).is_some_and(|it| it.key.role != Role::Admin)
    }
}
