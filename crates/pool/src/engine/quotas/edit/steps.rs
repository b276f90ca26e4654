//! Carries out a [`QuotaEdit`]: validate, detach, store, reattach (S78, S82, S150).
//!
//! Each step consumes the result of the one before, and holds the only borrow of the state. The four can
//! thus be neither skipped nor reordered, and nothing can read a quota that is half edited. Only validation
//! can fail. Only the last step yields an outcome, so no edit succeeds without reloading its budgets.
//!
//! The compiler does not know which step new work belongs to:
//!
//! | Work that | Goes in |
//! |---|---|
//! | Can refuse the edit | [`QuotaEdit::check_state`], which cannot change anything |
//! | Reads or ends what the old definition had | `detach` |
//! | Moves counts or slots to the new definition | `store` |
//! | Looks at waiting jobs again | `reattach`, after `resume_heads` |

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter::successors;

use super::change::QuotaEdit;
use super::{QuotaEditor, legacy};
use crate::engine::ledger::ReportCalendar;
use crate::model::attribute::Attribute;
use crate::model::calendar::ZoneCalendar;
use crate::model::change::Change;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{QUOTAS_MAX, Quota, pool_of};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::preconditions::check_count;
use crate::parts::waiters::Suspended;
use crate::schema::header::StoredQuota;

/// An edit that can no longer fail. The state is unchanged.
#[must_use]
struct Valid<'a> {
    editor: QuotaEditor<'a>,
    edit: QuotaEdit,
    revision: u64,
    calendars: &'a [ZoneCalendar],
    /// The pools that share a limit with the quota.
    relatives: BTreeSet<ScopeNumber>,
}

/// Nothing holds the gates of the old definition any more, which is still the stored one.
#[must_use]
struct Detached<'a>(InProgress<'a>);

/// The new definition is stored, and has the old one's windows. Its budgets may differ from the ledger.
#[must_use]
struct Stored<'a>(InProgress<'a>);

struct InProgress<'a> {
    editor: QuotaEditor<'a>,
    edit: QuotaEdit,
    pool: ScopeNumber,
    row: Arc<StoredQuota>,
    heads: Suspended,
    former_ancestors: Vec<ScopeNumber>,
    inherited: Vec<Inherited>,
}

/// What the edited quota or a descendant had before the edit, which may come from its ancestors.
struct Inherited {
    pool: ScopeNumber,
    name: Box<str>,
    calendar: ReportCalendar,
    /// The units that its costs could name, former units first.
    units: Vec<Box<str>>,
}

impl<'a> QuotaEditor<'a> {
    pub(crate) fn put_quota(
        self,
        quota: &Quota,
        if_revision: Option<u64>,
        calendars: &'a [ZoneCalendar],
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let edit = QuotaEdit::of_command(self.gates(), quota, attributes);
        let valid = self.validate(edit, if_revision, calendars)?;
        Ok(valid.detach().store(attributes).reattach())
    }

    fn validate(
        self,
        edit: QuotaEdit,
        if_revision: Option<u64>,
        calendars: &'a [ZoneCalendar],
    ) -> Result<Valid<'a>, Refusal> {
        edit.new
            .check()
            .and_then(|()| self.check_calendars(&edit.new, calendars))
            .map_err(Refusal::Invalid)?;
        let old_revision = edit.old.as_ref().map(|old| old.revision);
        let revision = self.header.next_revision(old_revision, if_revision)?;
        let count = self.definitions.quota_count();
        check_count(edit.old.is_some(), count, QUOTAS_MAX)?;
        let relatives = edit.check_state(self.gates())?;
        Ok(Valid {
            editor: self,
            edit,
            revision,
            calendars,
            relatives,
        })
    }
}

impl<'a> Valid<'a> {
    /// Does all that must see the old definition.
    fn detach(self) -> Detached<'a> {
        let (mut editor, edit) = (self.editor, self.edit);
        let (pool, row) = editor.create_row(&edit.new, self.revision);
        let affected = if !editor.header.features().bounds_edits() {
            self.relatives.into_iter().chain([pool]).collect()
        } else if edit.changes.gates {
            editor.definitions.subtree(pool).collect()
        } else {
            BTreeSet::new()
        };
        let heads = editor.scheduler().suspend_heads(affected, None);
        let former_ancestors = editor.definitions.ancestors_of(pool).to_vec();
        let inherited = editor.inherited_under(pool);
        if let Some(old) = &edit.old {
            editor.move_paces(pool, old, &row);
            editor.gauges().touch_ancestors(pool);
        }
        // A calendar whose boundaries have moved retimes the windows of the old rates.
        editor.store_calendars_of(&edit.new, self.calendars);
        Detached(InProgress {
            editor,
            edit,
            pool,
            row,
            heads,
            former_ancestors,
            inherited,
        })
    }
}

impl<'a> Detached<'a> {
    /// Stores the new definition, and gives it the running jobs and the counts of the old one.
    fn store(self, attributes: &[Attribute]) -> Stored<'a> {
        let mut state = self.0;
        let (editor, edit, pool) = (&mut state.editor, &state.edit, state.pool);
        editor.definitions.store_quota(pool, Arc::clone(&state.row));
        if edit.changes.parents && editor.header.features().bounds_edits() {
            editor.expand_waiting_tenants(&state.heads);
            editor.move_slots(pool, &state.former_ancestors);
        } else if edit.changes.parents {
            legacy::expand_waiting_tenants(editor, pool);
        }
        editor.gauges().touch_quota(pool);
        editor.move_windows(edit.old_quota(), &edit.new);
        if !editor.header.features().has_ledger() {
            legacy::recount_quota(editor, pool, edit, attributes);
        }
        Stored(state)
    }
}

impl Stored<'_> {
    /// Puts the heads back, makes the budgets equal to the ledger, and frees the old definition.
    fn reattach(self) -> Outcome {
        let InProgress {
            mut editor,
            edit,
            pool,
            row,
            heads,
            former_ancestors,
            inherited,
        } = self.0;
        // The heads come first, because a reload finds the waiting tenants through them.
        editor.scheduler().resume_heads(heads);
        if editor.keeps_ledger() {
            editor.keep_inherited(inherited);
            editor.reload_budgets(pool, &edit, &former_ancestors);
        }
        if let Some(old) = edit.old.as_ref().filter(|old| old.quota != edit.new)
            && !edit.changes.gates
        {
            // These heads were never detached, so only those at a changed limit are woken.
            editor.scheduler().quota_resized(pool, old);
        }
        editor.waiters.deadlock_candidates.add_newest(editor.jobs);
        editor.move_backoffs_to_pool(edit.old_quota(), &edit.new);
        if let Some(old) = &edit.old {
            editor.drop_old_row(pool, old);
        }
        Outcome::Stored {
            revision: row.revision,
        }
    }
}

impl QuotaEditor<'_> {
    /// Creates the scopes of a definition, and pins them so that they outlast the edit.
    fn create_row(&mut self, quota: &Quota, revision: u64) -> (ScopeNumber, Arc<StoredQuota>) {
        let pool = self
            .windows
            .ensure_scope(&pool_of(&quota.name), self.header);
        let windows = quota.rates.iter().map(|rate| {
            let id = quota.window_id(rate, None);
            (self.windows.ensure_scope(&id, self.header), id.into())
        });
        let row = Arc::new(StoredQuota {
            quota: quota.clone(),
            revision,
            windows: windows.collect(),
        });
        self.definitions.pin_scopes(pool, &row);
        (pool, row)
    }

    /// Drops what only a replaced or deleted definition needed.
    pub(super) fn drop_old_row(&mut self, pool: ScopeNumber, old: &StoredQuota) {
        self.definitions
            .release_quota(pool, old, self.header.features());
        for scope in old.scopes(pool) {
            self.scheduler().drop_unused_scope(scope);
        }
    }

    /// A new quota may find both queued jobs and the rows that a deleted one left. So may a new parent.
    fn expand_waiting_tenants(&mut self, heads: &Suspended) {
        for key in heads.queues() {
            if let Some((pool, tenant)) = key.owner.pool().zip(key.tenant.as_ref()) {
                self.scopes().expand_tenant(pool, tenant);
            }
        }
    }

    /// Frees the slots and virtual clocks that a quota's jobs used in its former ancestors, and
    /// rechecks the holders in the new ones, where its running jobs now count.
    fn move_slots(&mut self, quota: ScopeNumber, former_ancestors: &[ScopeNumber]) {
        let states = self.jobs.states();
        let tenants_in = |pool| {
            let first = states.tenant_after(pool, &Arc::default());
            successors(first, move |tenant| states.tenant_after(pool, tenant))
        };
        let tenants = BTreeSet::from_iter(self.definitions.subtree(quota).flat_map(tenants_in));
        let mut joined = self.definitions.ancestors_of(quota).to_vec();
        joined.retain(|pool| !former_ancestors.contains(pool));
        for pool in joined {
            self.scheduler().slots_joined(pool, &tenants);
        }
        for tenant in tenants.into_iter().map(Some).chain([None]) {
            let freed = |pool: &ScopeNumber| Change::SlotFreed(*pool, tenant.clone());
            self.windows
                .changes
                .extend(former_ancestors.iter().map(freed));
        }
        for pool in former_ancestors {
            self.scheduler().close_clocks(*pool);
        }
    }

    fn inherited_under(&self, pool: ScopeNumber) -> Vec<Inherited> {
        let pools = self.definitions.subtree(pool);
        let inherited = pools.filter(|_| self.keeps_ledger()).filter_map(|pool| {
            let quota = &self.definitions.quota_at(pool)?.quota;
            let mut units = quota.former_units.clone();
            for unit in self.definitions.quotas_above(pool).flat_map(Quota::units) {
                if units.iter().all(|known| **known != *unit) {
                    units.push(unit.into());
                }
            }
            Some(Inherited {
                pool,
                name: quota.name.clone(),
                calendar: ReportCalendar::of(&quota.name, self.definitions, self.now()),
                units,
            })
        });
        inherited.collect()
    }

    /// Costs may go on naming a unit that the edit removed, and ended months keep their bounds.
    fn keep_inherited(&mut self, inherited: Vec<Inherited>) {
        for before in inherited {
            self.definitions.retain_units(before.pool, before.units);
            self.bookkeeper()
                .keep_ended_months(&before.name, before.calendar);
        }
    }

    /// Gives the quota's budgets, and those of its new ancestors, the ledger's counts.
    fn reload_budgets(
        &mut self,
        pool: ScopeNumber,
        edit: &QuotaEdit,
        former_ancestors: &[ScopeNumber],
    ) {
        let (name, changes) = (&edit.new.name, edit.changes);
        let ancestors = self.definitions.ancestors_of(pool).to_vec();
        if changes.budgets || ancestors != former_ancestors {
            self.bookkeeper().close_segments(pool);
        }
        match &edit.old {
            None => self.bookkeeper().keep_inherited_counts(pool, name),
            // A credit stays with its budget, whose window may now have another scope.
            Some(old) if changes.rates => {
                for (scope, _) in &old.windows {
                    self.scopes().set_credit(*scope, None);
                }
            }
            Some(_) => {}
        }
        if changes.budgets {
            if let Some(old) = edit.old_quota() {
                self.bookkeeper().pass_on_resets(old, &edit.new);
            }
            self.bookkeeper().reload_quota(pool);
        } else if changes.rates {
            self.bookkeeper().reload_shared(pool);
        }
        for ancestor in ancestors {
            if !former_ancestors.contains(&ancestor) {
                self.bookkeeper().adopt(name, ancestor);
            }
        }
    }
}
