//! The places of promoted jobs (S187).

use crate::model::job::{Job, JobNumber};
use crate::model::queue_order::{Age, Promotion, order_of};
use crate::parts::jobs::Jobs;

impl Jobs {
    pub(crate) fn promotion(&self, number: JobNumber) -> Option<Promotion> {
        let is_used = self.tables.promotions.len() > 0;
        is_used.then(|| self.tables.promotions.get(&number).copied())?
    }

    /// The job's sort key in its queue.
    pub(crate) fn queue_order(&self, number: JobNumber, job: &Job) -> u64 {
        let order = order_of(number, job);
        self.promotion(number).map_or(order, |it| it.apply(order))
    }

    pub(crate) fn age_of(&self, number: JobNumber) -> Age {
        self.promotion(number).map_or(Age::of(number), |it| it.age)
    }

    /// The job must not be in a queue, since this changes its sort key.
    pub(crate) fn set_promotion(&mut self, number: JobNumber, promotion: Option<Promotion>) {
        if let Some(promotion) = promotion {
            self.tables.promotions.insert(number, promotion);
        } else if self.promotion(number).is_some() {
            self.tables.promotions.remove(&number);
        }
    }
}
