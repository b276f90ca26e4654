//! Keeps the last results of each event (S185).

use alloc::sync::Arc;

use crate::model::event_results::{EventResult, EventResults};
use crate::parts::usage::Usage;

impl Usage {
    pub(crate) fn event_results(&self, event: &str) -> Option<&EventResults> {
        self.tables.event_results.find(event)
    }

    pub(crate) fn add_event_result(&mut self, event: &Arc<str>, result: EventResult) {
        let table = &mut self.tables.event_results;
        if table.get(event).is_none() {
            table.insert(Arc::clone(event), EventResults::default());
        }
        table.change(event, |results| results.push(result));
    }

    pub(crate) fn remove_event_results(&mut self, event: &str) {
        self.tables.event_results.remove(&event.into());
    }
}
