//! Replaces events entirely, and prints their warnings.

use std::cell::RefCell;

use fermata_api::events::EventDefinition;
use fermata_client::{Client, ClientError};
use fermata_server::normalize::TRIGGERS;

use super::plan::found;
use crate::output::logging::warn;
use crate::output::printer::Format;

/// The first field of an event that needs [`TRIGGERS`].
pub(super) fn trigger_field(event: &EventDefinition) -> Option<&'static str> {
    let fields = [
        ("schedule", event.schedule.is_some()),
        ("time_zone", event.time_zone.is_some()),
        ("notify", event.notify.is_some()),
        ("owner", event.owner.is_some()),
        ("tenant", event.tenant.is_some()),
    ];
    let mut fields = fields.into_iter();
    fields.find_map(|(name, is_set)| is_set.then_some(name))
}

pub(crate) struct EventWriter<'a> {
    client: &'a Client,
    format: Format,
    /// Whether the cluster keeps some omitted fields unless they are null. Older nodes reject the nulls.
    needs_nulls: bool,
    /// The events whose warnings a later write may settle, as by creating their `notify` target.
    deferred: RefCell<Vec<String>>,
}

impl<'a> EventWriter<'a> {
    pub(crate) async fn new(client: &'a Client, format: Format) -> Result<Self, ClientError> {
        let cluster = found(client.cluster_format().await)?;
        Ok(Self {
            client,
            format,
            needs_nulls: cluster.is_some_and(|view| view.format >= TRIGGERS),
            deferred: RefCell::default(),
        })
    }

    pub(crate) async fn replace(
        &self,
        id: &str,
        mut event: EventDefinition,
    ) -> Result<EventDefinition, ClientError> {
        if self.needs_nulls {
            event.remove_absent_fields();
        }
        let stored = self.client.save_event(id, &event).await?;
        if !stored.warnings.is_empty() && trigger_field(&stored).is_some() {
            self.deferred.borrow_mut().push(id.to_owned());
        } else {
            self.print(id, &stored.warnings);
        }
        Ok(stored)
    }

    /// Prints the deferred warnings that still hold.
    pub(crate) async fn finish(&self) -> Result<(), ClientError> {
        for id in self.deferred.take() {
            if let Some(event) = found(self.client.get_event_with_status(&id).await)? {
                self.print(&id, &event.warnings);
            }
        }
        Ok(())
    }

    fn print(&self, id: &str, warnings: &[String]) {
        for warning in warnings {
            warn(self.format, &format!("event {id}: {warning}"));
        }
    }
}
