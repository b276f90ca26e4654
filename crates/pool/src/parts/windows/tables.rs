//! The stored rows of this part. Everything else in it is derived from them.

use crate::collections::table::Table;
use crate::model::job::ScopeNumber;
use crate::model::scope::Scope;
use crate::model::time::Instant;
use crate::model::window::history::History;
use crate::parts::windows::Windows;
use crate::schema::tables::tables;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    struct WindowsTables of Windows { history: History }

    /// A pool or bucket.
    scopes: Table<ScopeNumber, Box<Scope>> as Scope(number, scope),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Box::new(scope.into_owned()));

    /// Sliding window history: window number, time and units charged.
    history.runs as Run(window, at, starts),
        write |(window, at), starts| (*window, *at, *starts),
        read ((window, at), starts);

    /// The units of a `Row::Run` that exceed 32 bits.
    history.large_runs as LargeRun(window, at, units),
        write |(window, at), units| (*window, *at, *units),
        read ((window, at), units);

    /// The 64-bit count that replaces the 32-bit one of a scope's override (S68).
    large_overrides: Table<ScopeNumber, u64> as LargeOverride(scope, count),
        write |scope, count| (*scope, *count),
        read (scope, count);

    /// The end of a backoff. One that has ended may await its sweep (S66).
    backoffs: Table<ScopeNumber, Instant> as Backoff(scope, until),
        write |scope, until| (*scope, *until),
        read (scope, until);

    /// The API key that set the end of a backoff (S106).
    backoff_keys: Table<ScopeNumber, Arc<str>> as BackoffKey(scope, key),
        write |scope, key| (*scope, Arc::clone(key)),
        read (scope, key);
}
