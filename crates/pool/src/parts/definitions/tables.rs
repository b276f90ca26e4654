//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::table::Table;
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::calendar::{Period, ZoneCalendar};
use crate::model::declaration::Declarations;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{PlanInheritance, QuotaOptions};
use crate::model::task::TaskRecord;
use crate::parts::definitions::Definitions;
use crate::schema::header::{StoredCategory, StoredEvent, StoredQuota};
use crate::schema::tables::tables;

tables! {
    struct DefinitionsTables of Definitions {}

    events: Table<Box<str>, Box<StoredEvent>> as Event(stored),
        write |_, row| (Cow::Borrowed(row)),
        read (stored.event.id.clone(), Box::new(stored.into_owned()));

    categories: Table<Box<str>, Box<StoredCategory>> as Category(stored),
        write |_, row| (Cow::Borrowed(row)),
        read (stored.category.id.clone(), Box::new(stored.into_owned()));

    events_without_inherited_rates: Table<Box<str>, ()> as NoInheritedRates(event),
        write |event, ()| (event.clone()),
        read (event, ());

    definition_attributes: Table<DefinitionId, Arc<[Attribute]>> as DefinitionAttributes(id, list),
        write |id, list| (id.clone(), Arc::clone(list)),
        read (id, list);

    quotas: Table<ScopeNumber, Arc<StoredQuota>> as Quota(pool, stored),
        write |pool, row| (*pool, Cow::Borrowed(row)),
        read (pool, Arc::new(stored.into_owned()));

    calendars: Table<(Box<str>, Period), ZoneCalendar> as Calendar(calendar),
        write |_, row| (Cow::Borrowed(row)),
        read (calendar.key(), calendar.into_owned());
    quota_options: Table<ScopeNumber, QuotaOptions> as QuotaOptions(pool, options),
        write |pool, row| (*pool, Cow::Borrowed(row)),
        read (pool, options.into_owned());
    assignments: Table<(ScopeNumber, Arc<str>), Box<str>> as Assignment(key, plan),
        write |key, plan| (key.clone(), plan.clone()),
        read (key, plan);
    time_changes: Table<(), u64> as TimeChanges(count),
        write |(), count| (*count),
        read ((), count);
    units: Table<ScopeNumber, [Vec<Box<str>>; 2]> as QuotaUnits(pool, units),
        write |pool, units| (*pool, units.clone()),
        read (pool, units);
    billing_days: Table<(ScopeNumber, Arc<str>), u8> as BillingDay(key, day),
        write |key, day| (key.clone(), *day),
        read (key, day);
    inheritance: Table<ScopeNumber, Vec<PlanInheritance>> as PlanInheritance(pool, plans),
        write |pool, plans| (*pool, plans.clone()),
        read (pool, plans);
    declarations: Table<ScopeNumber, Declarations> as Declarations(pool, record),
        write |pool, record| (*pool, record.clone()),
        read (pool, record);
    event_declarations: Table<Box<str>, Declarations> as EventDeclarations(event, record),
        write |event, record| (event.clone(), record.clone()),
        read (event, record);
    tasks: Table<Box<str>, TaskRecord> as Task(event, record),
        write |event, record| (event.clone(), Cow::Borrowed(record)),
        read (event, record.into_owned());
}
