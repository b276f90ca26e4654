//! The gate, the results and the dedicated servers of events (S182, S184, S185).

use alloc::boxed::Box;

use crate::engine::Pool;
use crate::model::event_results::EventResults;

impl Pool {
    /// How many jobs of an event may run at once.
    #[doc(hidden)]
    #[must_use]
    pub fn event_max(&self, event: &str) -> Option<u32> {
        self.definitions.event_max(event)
    }

    /// The number of an event's starting and active jobs, in all pools.
    #[doc(hidden)]
    #[must_use]
    pub fn event_running(&self, event: &str) -> u32 {
        self.jobs.running_of_event(event)
    }

    /// `None` until a job of the event has ended.
    #[doc(hidden)]
    #[must_use]
    pub fn event_results(&self, event: &str) -> Option<&EventResults> {
        self.usage.event_results(event)
    }

    /// The only events whose jobs a server runs. Empty if it runs any.
    #[doc(hidden)]
    #[must_use]
    pub fn server_events(&self, id: &str) -> &[Box<str>] {
        let number = self.fleet.capacity().number(id);
        number.map_or(&[], |number| self.fleet.events_of(number))
    }
}
