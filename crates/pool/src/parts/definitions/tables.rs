//! The stored rows of this part. Everything else in it is derived from them.

use crate::collections::table::Table;
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::calendar::{Period, ZoneCalendar};
use crate::model::job::ScopeNumber;
use crate::parts::definitions::Definitions;
use crate::schema::header::{StoredCategory, StoredEvent, StoredQuota};
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct DefinitionsTables of Definitions {}

    /// An event.
    events: Table<Box<str>, Box<StoredEvent>> as Event(stored),
        write |_, row| (Cow::Borrowed(row)),
        read (stored.event.id.clone(), Box::new(stored.into_owned()));

    /// A category.
    categories: Table<Box<str>, Box<StoredCategory>> as Category(stored),
        write |_, row| (Cow::Borrowed(row)),
        read (stored.category.id.clone(), Box::new(stored.into_owned()));

    /// An event that was stored on format 2 and drops inherited rates.
    events_without_inherited_rates: Table<Box<str>, ()> as NoInheritedRates(event),
        write |event, ()| (event.clone()),
        read (event, ());

    /// The attributes of a definition (S74).
    definition_attributes: Table<DefinitionId, Arc<[Attribute]>> as DefinitionAttributes(id, list),
        write |id, list| (id.clone(), Arc::clone(list)),
        read (id, list);

    /// A quota, by its pool (S78).
    quotas: Table<ScopeNumber, Arc<StoredQuota>> as Quota(pool, stored),
        write |pool, row| (*pool, Cow::Borrowed(row)),
        read (pool, Arc::new(stored.into_owned()));

    /// A calendar that a quota uses (S83).
    calendars: Table<(Box<str>, Period), ZoneCalendar> as Calendar(calendar),
        write |_, row| (Cow::Borrowed(row)),
        read (calendar.key(), calendar.into_owned());
}
