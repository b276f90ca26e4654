//! What an administrative command is about to change.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::audit::discards::Discards;
use crate::model::access::{ApiKey, Restrictions};
use crate::model::attribute::Attribute;
use crate::model::audit::Field;
use crate::model::command::MemberChange;
use crate::model::definitions::{Category, Event, Override, Settings, WorkerDefinition};
use crate::model::ledger::QuotaCredit;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::pause::Pause;
use crate::model::time::Instant;

pub(super) type CountedOverride<'a> = (&'a Override, Option<u64>);

/// The `max` and the rate of a quota that an override replaces.
pub(super) type Defined<'a> = (Option<u64>, Option<&'a QuotaRate>);
/// The last field says whether it reads only its bindings.
pub(super) type KeyVersion<'a> = (&'a ApiKey, Option<&'a Arc<Restrictions>>, bool);

pub(super) type Assigned = (Option<Box<str>>, Option<u8>);

pub(super) type EventVersion<'a> = (&'a Event, &'a [Attribute]);

/// A worker and its event filter.
pub(super) type WorkerVersion<'a> = (&'a WorkerDefinition, Vec<Box<str>>);

/// The affected object before and after the command. `None` means that it does not exist.
pub(super) enum Change<'a> {
    Event(Option<EventVersion<'a>>, Option<EventVersion<'a>>),
    Category(Option<&'a Category>, Option<&'a Category>),
    Quota(Option<&'a Quota>, Option<Box<Quota>>),
    /// A tenant's plan and billing day.
    Plan(Assigned, Assigned),
    /// A withdrawal has the amounts that it removes.
    Credit(Box<QuotaCredit>),
    /// The end of a backoff before and after it is extended.
    BackOff(Option<Instant>, Instant),
    Pause(Option<&'a Pause>, Option<&'a Pause>),
    /// The priority of a promoted job, before and after.
    Promotion(i8, i8),
    /// The ID of the job that replaces another.
    Replacement(&'a str),
    Worker(Option<WorkerVersion<'a>>, Option<WorkerVersion<'a>>),
    Settings(&'a Settings, &'a Settings),
    Setting(Field, u64, u64),
    Key(Option<KeyVersion<'a>>, Option<KeyVersion<'a>>),
    Flag(Field, bool, bool),
    /// With the full count of each version.
    Override(
        Option<CountedOverride<'a>>,
        Option<CountedOverride<'a>>,
        Defined<'a>,
    ),
    /// The end of the backoff that is cleared, if there is one.
    ClearBackoff(Option<Instant>),
    Time(Instant, Instant),
    Drain(&'a WorkerDefinition),
    Members(&'a MemberChange),
    /// A reset of windows, from format 4.
    Discard(Discards),
    /// A reset of windows or statistics, which changes no definition.
    Reset,
}
