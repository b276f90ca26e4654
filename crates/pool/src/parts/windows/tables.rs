//! The stored rows of this part, which `schema/rows.rs` describes. Everything else is derived from them.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

use crate::collections::table::{PagedTable, Table};
use crate::model::job::ScopeNumber;
use crate::model::pace::Pace;
use crate::model::pause::Pause;
use crate::model::scope::{Scope, SplitOverride};
use crate::model::slowdown::Slowdown;
use crate::model::tenant::{TenantRow, TenantSet};
use crate::model::time::Instant;
use crate::model::window::history::History;
use crate::parts::windows::Windows;
use crate::schema::tables::tables;

tables! {
    struct WindowsTables of Windows { history: History }

    scopes: Table<ScopeNumber, Box<Scope>> as Scope(number, scope),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, Box::new(scope.into_owned()));

    history.runs as Run(window, at, starts),
        write |(window, at), starts| (*window, *at, *starts),
        read ((window, at), starts);

    history.large_runs as LargeRun(window, at, units),
        write |(window, at), units| (*window, *at, *units),
        read ((window, at), units);

    large_overrides: Table<ScopeNumber, u64> as LargeOverride(scope, count),
        write |scope, count| (*scope, *count),
        read (scope, count);

    backoffs: Table<ScopeNumber, Instant> as Backoff(scope, until),
        write |scope, until| (*scope, *until),
        read (scope, until);

    backoff_keys: Table<ScopeNumber, Arc<str>> as BackoffKey(scope, key),
        write |scope, key| (*scope, Arc::clone(key)),
        read (scope, key);

    tenant_sets: Table<u64, Arc<TenantSet>> as TenantSet(number, set),
        write |number, set| (*number, Cow::Borrowed(set)),
        read (number, Arc::new(set.into_owned()));

    tenants: PagedTable<u64, TenantRow> as Tenant(number, row),
        write |number, row| (*number, Cow::Borrowed(row)),
        read (number, row.into_owned());

    tenant_migration: Table<(), ScopeNumber> as TenantMigration(scope),
        write |(), scope| (*scope),
        read ((), scope);

    quota_overrides: Table<ScopeNumber, Arc<str>> as QuotaOverride(scope, author),
        write |scope, author| (*scope, Arc::clone(author)),
        read (scope, author);
    row_plans: Table<u64, Box<str>> as RowPlan(row, plan),
        write |row, plan| (*row, plan.clone()),
        read (row, plan);
    paces: Table<ScopeNumber, Pace> as Pace(scope, pace),
        write |scope, pace| (*scope, *pace),
        read (scope, pace);
    split_overrides: Table<ScopeNumber, SplitOverride> as SplitOverride(scope, split),
        write |scope, split| (*scope, Cow::Borrowed(split)),
        read (scope, split.into_owned());

    batch_paces: Table<ScopeNumber, ()> as BatchPace(scope),
        write |scope, ()| (*scope),
        read (scope, ());

    credits: Table<ScopeNumber, (u64, Instant)> as WindowCredit(scope, credit),
        write |scope, credit| (*scope, *credit),
        read (scope, credit);

    slowdowns: Table<ScopeNumber, Slowdown> as Slowdown(pool, slowdown),
        write |pool, row| (*pool, Cow::Borrowed(row)),
        read (pool, slowdown.into_owned());

    pauses: Table<ScopeNumber, Pause> as Pause(scope, pause),
        write |scope, row| (*scope, Cow::Borrowed(row)),
        read (scope, pause.into_owned());
}
