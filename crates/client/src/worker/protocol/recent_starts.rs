//! The log position of the last attempt that began here, for each recent job. Part of the state machine.
//!
//! An offer at or below it is a duplicate, however late it comes (S13, S14). Attempt numbers would not
//! work for this, because they restart at 1 when a job's ID is reused.

use std::collections::{HashMap, VecDeque};

use fermata_api::bounds::POLL_ENTRIES_MAX;
use fermata_api::jobs::LogPlace;
use fermata_api::servers::JobOffer;

const JOBS_MAX: usize = POLL_ENTRIES_MAX;

#[derive(Default)]
pub(super) struct RecentStarts {
    latest: HashMap<String, LogPlace>,
    /// The same jobs, oldest first.
    order: VecDeque<String>,
}

impl RecentStarts {
    pub(super) fn covers(&self, offer: &JobOffer) -> bool {
        let latest = self.latest.get(&offer.job);
        latest.is_some_and(|latest| offer.start_index <= *latest)
    }

    pub(super) fn record(&mut self, offer: &JobOffer) {
        let earlier = self.latest.insert(offer.job.clone(), offer.start_index);
        if earlier.is_none() {
            self.order.push_back(offer.job.clone());
        }
        if self.order.len() > JOBS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.latest.remove(&oldest);
        }
    }
}
