//! Counts the running jobs of each event, for its `max` (S182).

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;

use crate::model::change::Change;
use crate::model::job::JobNumber;
use crate::parts::jobs::Jobs;

impl Jobs {
    pub(crate) fn running_of_event(&self, event: &str) -> u32 {
        self.running_by_event.get(event).copied().unwrap_or(0)
    }

    /// Call this when a job begins or ceases to run.
    pub(super) fn count_for_event(&mut self, number: JobNumber, is_running: bool) {
        let interned = self.get(number).and_then(|job| self.interner.get(job.spec));
        let Some(event) = interned.and_then(|interned| interned.event.clone()) else {
            return;
        };
        if is_running {
            *self.running_by_event.entry(event).or_default() += 1;
            return;
        }
        match self.running_by_event.get_mut(&event) {
            Some(running @ 2..) => *running -= 1,
            _ => drop(self.running_by_event.remove(&event)),
        }
        self.changes.push(Change::EventSlotFreed(event));
    }

    /// Gives the partial copy of a dry run an event's count, which includes jobs that it lacks.
    pub(crate) fn adopt_event_count(&mut self, whole: &Jobs, event: &str) {
        let known = whole.running_by_event.get_key_value(event);
        self.running_by_event
            .extend(known.map(|(event, running)| (Arc::clone(event), *running)));
    }

    pub(super) fn check_running_by_event(&self) -> Result<(), String> {
        let mut counts = BTreeMap::new();
        let running = self.iter().filter(|(_, job)| job.current().is_some());
        for event in running.filter_map(|(_, job)| self.interned(job).event.clone()) {
            *counts.entry(event).or_default() += 1;
        }
        if !self.running_by_event.iter().eq(&counts) {
            return Err("the running jobs of events are counted wrongly".into());
        }
        Ok(())
    }
}
