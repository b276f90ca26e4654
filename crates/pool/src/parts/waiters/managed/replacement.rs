//! Moves a head's rank, cleared gates and holds to the job that replaces it in its lane (S189).

use crate::collections::violations::Required;
use crate::model::job::JobNumber;
use crate::model::scope::Gate;
use crate::parts::gates::Applicant;
use crate::parts::waiters::{ManagedHead, Scheduler};

impl Scheduler<'_> {
    /// Makes the rows of `old` those of `new`. No hold ends on the way, so no other head is woken.
    pub(in crate::parts::waiters) fn transfer_head(&mut self, old: JobNumber, new: &Applicant) {
        let (waiters, number) = (&mut *self.waiters, new.number());
        if let Some(account) = waiters.tables.head_accounts.remove(&old) {
            waiters.account_pins.remove(&(account.clone(), old));
            waiters.account_pins.insert((account.clone(), number));
            waiters.tables.head_accounts.insert(number, account);
        }
        if waiters
            .tables
            .queues
            .get(&new.queue)
            .is_none_or(|queue| queue.head != old)
        {
            return;
        }
        let head = self.waiters.managed.get(old);
        let has_same_needs = head.is_none_or(|head| head.job.has_needs_of(new));
        // A rate that is too small for one of the two jobs is held only by the other, and a job with
        // another count is in another count class.
        let holds_others = |head: &ManagedHead| {
            let (view, mut holds) = (self.view(), head.holds());
            head.status != view.status_at(new, head.status.gate())
                || holds.any(|(gate, held)| view.resource_at(new, gate).as_ref() != Some(held))
        };
        if head.is_some_and(holds_others) {
            self.make_due(old);
        }
        self.waiters.managed.remove(old);
        self.waiters.dormant.remove(old);
        let tables = &mut self.waiters.tables;
        if let Some(gates) = tables.head_gates.remove(&old) {
            tables.head_gates.insert(number, gates);
        }
        if let Some(tagged) = tables.head_tags.remove(&old) {
            tables.head_tags.insert(number, tagged);
        }
        let queue = tables.queues.change(&new.queue, |queue| {
            queue.head = number;
            queue.clone()
        });
        let Some(queue) = queue.required() else {
            return;
        };
        self.index_head(&queue);
        if !has_same_needs {
            self.waiters.managed.to_recheck.insert(number);
            if let Gate::Rate(scope) = queue.gate {
                self.refresh_rate(scope);
            }
        }
    }
}

impl Applicant {
    fn has_needs_of(&self, other: &Applicant) -> bool {
        self.interned.spec == other.interned.spec
            && self.options == other.options
            && self.costs_max == other.costs_max
    }
}
