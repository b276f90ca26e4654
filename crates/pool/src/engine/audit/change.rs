//! What an administrative command is about to change.

use crate::model::access::ApiKey;
use crate::model::command::MemberChange;
use crate::model::definitions::{Category, Event, Override, ServerDefinition, Settings};

/// The affected object before and after the command. `None` means that it does not exist.
pub(super) enum Change<'a> {
    Event(Option<&'a Event>, Option<&'a Event>),
    Category(Option<&'a Category>, Option<&'a Category>),
    Server(Option<&'a ServerDefinition>, Option<&'a ServerDefinition>),
    Settings(&'a Settings, &'a Settings),
    MemoryBudget(u64, u64),
    Key(Option<&'a ApiKey>, Option<&'a ApiKey>),
    KeysRequired(bool, bool),
    Override(Option<&'a Override>, Option<&'a Override>),
    Drain(&'a ServerDefinition),
    Members(&'a MemberChange),
    /// A reset of windows or statistics, which changes no definition.
    Reset,
}
