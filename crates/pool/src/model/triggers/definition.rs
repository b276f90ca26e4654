//! The attributes of an event that concern the jobs which the cluster submits (S198).

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::discriminant;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::definitions::{Event, EventKind};
use crate::model::id::{check_id, check_key};
use crate::model::limits::InvalidField;

/// Maximum number of cron expressions per event.
pub const SCHEDULES_MAX: usize = 8;

/// Maximum length of a cron expression, in bytes. It leaves room to list every minute, hour and day.
pub const SCHEDULE_BYTES_MAX: usize = 512;

/// An event's schedule and notification target, and whose jobs they produce.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventTriggers<'a> {
    /// The cron expressions. Only the leader parses them.
    pub schedule: &'a [Box<str>],
    /// Their time zone. The default is UTC.
    pub time_zone: Option<&'a str>,
    /// The event whose jobs report this one's failures.
    pub notify: Option<&'a str>,
    /// The owner of this event's triggered jobs.
    pub owner: Option<&'a str>,
    /// Their tenant.
    pub tenant: Option<&'a str>,
    /// Whether it has `run: cluster`.
    has_graph: bool,
}

impl<'a> EventTriggers<'a> {
    /// Reads them from the attributes of an event.
    #[must_use]
    pub fn of(attributes: &'a [Attribute]) -> Self {
        Self {
            schedule: find_attribute!(attributes, Schedule).map_or(&[], |list| list),
            time_zone: find_attribute!(attributes, TimeZone).and_then(Option::as_deref),
            notify: find_attribute!(attributes, Notify).and_then(Option::as_deref),
            owner: find_attribute!(attributes, Owner).and_then(Option::as_deref),
            tenant: find_attribute!(attributes, EventTenant).and_then(Option::as_deref),
            has_graph: find_attribute!(attributes, Graph).is_some(),
        }
    }

    /// Validates everything except the syntax of the expressions and the existence of the zone.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check(&self, event: &Event) -> Result<(), InvalidField> {
        self.check_schedule(event)?;
        (self.time_zone).map_or(Ok(()), |zone| check_key("time_zone", zone))?;
        (self.owner).map_or(Ok(()), |owner| check_id("owner", owner))?;
        (self.tenant).map_or(Ok(()), |tenant| check_key("tenant", tenant))?;
        match self.notify {
            Some(target) if target == &*event.id => {
                let given = "the event's own ID";
                Err(InvalidField::new("notify", given, "another event"))
            }
            Some(target) => check_id("notify", target).map_err(|mut error| {
                error.allowed = format!("the ID of an event, which has {}", error.allowed);
                error
            }),
            None => Ok(()),
        }
    }

    fn check_schedule(&self, event: &Event) -> Result<(), InvalidField> {
        let count = self.schedule.len();
        if count > SCHEDULES_MAX {
            let (given, allowed) = (
                format!("{count} expressions"),
                format!("at most {SCHEDULES_MAX}"),
            );
            return Err(InvalidField::new("schedule", given, allowed));
        }
        if let Some(long) = (self.schedule.iter()).find(|it| it.len() > SCHEDULE_BYTES_MAX) {
            let (given, allowed) = (
                format!("an expression of {} bytes", long.len()),
                format!("at most {SCHEDULE_BYTES_MAX} bytes"),
            );
            return Err(InvalidField::new("schedule", given, allowed));
        }
        if count > 0 && event.kind == EventKind::Workflow && !self.has_graph {
            let allowed = "no value for a workflow that its caller executes; add `run: cluster`";
            return Err(InvalidField::new("schedule", "a schedule", allowed));
        }
        Ok(())
    }

    /// The owner of a triggered job, and the attributes of its submission, which end with its `own`.
    pub(crate) fn for_submission(&self, own: Vec<Attribute>) -> (Option<Arc<str>>, Vec<Attribute>) {
        let tenant = self.tenant.map(|name| Attribute::Tenant(name.into()));
        let attributes = tenant.into_iter().chain(own).collect();
        (self.owner.map(Arc::from), attributes)
    }
}

/// Whether an attribute has a value, if it is one that an event keeps when an edit omits it.
fn kept_value_is_set(attribute: &Attribute) -> Option<bool> {
    match attribute {
        Attribute::Schedule(list) => Some(!list.is_empty()),
        Attribute::TimeZone(value)
        | Attribute::Notify(value)
        | Attribute::Owner(value)
        | Attribute::EventTenant(value) => Some(value.is_some()),
        Attribute::Declared(_) => Some(true),
        _ => None,
    }
}

/// The attributes that an edit stores. Older clients replace an event without knowing its triggers, so only
/// an empty value removes one.
pub(crate) fn with_kept_attributes(old: &[Attribute], edit: &[Attribute]) -> Vec<Attribute> {
    let is_omitted = |old: &Attribute| edit.iter().all(|it| discriminant(it) != discriminant(old));
    let kept = (old.iter()).filter(|old| kept_value_is_set(old).is_some() && is_omitted(old));
    let given = (edit.iter()).filter(|it| kept_value_is_set(it) != Some(false));
    given.chain(kept).cloned().collect()
}

/// Whether a job with these attributes was submitted by the cluster, or reruns one that was.
pub(crate) fn is_triggered(attributes: &[Attribute]) -> bool {
    let is_trigger = |it: &Attribute| {
        matches!(
            it,
            Attribute::ScheduledAt(_)
                | Attribute::Notification
                | Attribute::Step(_)
                | Attribute::Child(_)
        )
    };
    attributes.iter().any(is_trigger)
}
