//! The place of a job in its queue, which a promotion or a replacement changes (S187, S189).

use crate::model::job::{Job, JobNumber};
use crate::model::queue_order::{Age, Promotion, order, ticket_of};
use crate::parts::jobs::Jobs;

impl Jobs {
    pub(crate) fn promotion(&self, number: JobNumber) -> Option<Promotion> {
        let is_used = self.tables.promotions.len() > 0;
        is_used.then(|| self.tables.promotions.get(&number).copied())?
    }

    pub(super) fn inherited_ticket(&self, number: JobNumber) -> Option<JobNumber> {
        let is_used = self.tables.tickets.len() > 0;
        is_used.then(|| self.tables.tickets.get(&number).copied())?
    }

    /// The number that orders the job in its queue.
    pub(crate) fn ticket(&self, number: JobNumber) -> JobNumber {
        self.inherited_ticket(number).unwrap_or(number)
    }

    /// The job that has this ticket now.
    pub(crate) fn ticket_holder(&self, ticket: JobNumber) -> JobNumber {
        let holder = (!self.ticket_holders.is_empty()).then(|| self.ticket_holders.get(&ticket));
        holder.flatten().copied().unwrap_or(ticket)
    }

    /// The job that has this sort key.
    pub(crate) fn job_at(&self, order: u64) -> JobNumber {
        self.ticket_holder(ticket_of(order))
    }

    /// The job's sort key in its queue.
    pub(crate) fn queue_order(&self, number: JobNumber, job: &Job) -> u64 {
        let order = order(job.priority, self.ticket(number));
        self.promotion(number).map_or(order, |it| it.apply(order))
    }

    pub(crate) fn age_of(&self, number: JobNumber) -> Age {
        let (ticket, promotion) = (self.ticket(number), self.promotion(number));
        promotion.map_or(Age::of(ticket), |it| it.age(ticket))
    }

    /// The job must not be in a queue, since this changes its sort key.
    pub(crate) fn set_promotion(&mut self, number: JobNumber, promotion: Option<Promotion>) {
        if let Some(promotion) = promotion {
            self.tables.promotions.insert(number, promotion);
        } else if self.promotion(number).is_some() {
            self.tables.promotions.remove(&number);
        }
    }

    /// Gives `new` the sort key and age of `old`, which must leave its queue and end in the same command.
    pub(crate) fn inherit_place(&mut self, old: JobNumber, new: JobNumber) {
        let ticket = self.ticket(old);
        self.tables.tickets.insert(new, ticket);
        self.ticket_holders.insert(ticket, new);
        self.set_promotion(new, self.promotion(old));
    }

    /// Whether another job has inherited this one's place.
    pub(crate) fn is_place_taken(&self, number: JobNumber) -> bool {
        self.ticket_holder(self.ticket(number)) != number
    }

    /// Drops the rows of a job that has ended.
    pub(super) fn forget_place(&mut self, number: JobNumber) {
        self.set_promotion(number, None);
        if let Some(ticket) = self.inherited_ticket(number) {
            if !self.is_place_taken(number) {
                self.ticket_holders.remove(&ticket);
            }
            self.tables.tickets.remove(&number);
        }
    }
}
