//! The scheduler for managed heads, which have a *rank* and hold what they wait for (S64).
//!
//! Ranks compare by *place*, then by virtual finish time, then by job number. A place is the head's
//! sort key or, once its queue has had a round-robin *turn*, the position behind all jobs submitted so
//! far. Within a quota, places are adjusted to follow the finish times. A plain head goes before a
//! managed one if its sort key is below that rank's `order_bound`.
//!
//! Take a quota of 10,000 tokens per fixed second, where tenant A has a backlog of cost 4,000 and B
//! one of cost 1,000. Three rules decide among the heads:
//!
//! 1. **The lowest rank goes next** (`shares`, `accounts`, `turns`). Priority comes first. Within a quota, the lowest
//!    *tag* then wins: a virtual finish time that grows with the tenant's total cost, this job included.
//!    B's tags grow by 0.1 s and A's by 0.4 s, so A starts once while B starts four times. Outside quotas,
//!    a tenant goes to the back after each start.
//! 2. **A blocked head holds its gate** (`holds`), and later jobs pass only if they cannot delay it
//!    (`backfill`). When A is next but fewer than 4,000 tokens are left, A holds the window. B's jobs still
//!    start, because the window resets before A can start. In a token bucket they would wait, since each
//!    would take tokens that A needs.
//! 3. **A head that alternates between gates keeps those that it has waited for** (`keeping`,
//!    `reservations`). Suppose that A's job also needs a busy slot. It waits for the tokens, then for the
//!    slot, and finds the tokens gone. It now keeps the slot while it waits for them, and so starts.
//!
//! Gates are kept in one order, which begins with the limits of the head's own tenant and keys. A head that
//! keeps a rate while it waits for running jobs lets the work of such jobs pass. One that cannot start anyway
//! lets go of everything (`hard_blockers`).
//!
//! Tags, passing and keeping began with format 3 (`schedules_fairly`). Before it, a hold stops every later job.
//!
//! A tenant has a head in each of its lanes. `flows` keeps them in submission order, and within one tenant's share.
//!
//! `heads` stores the heads, `replacement` replaces one, `index` finds them, `lines` skips those that are held back, and `dormant`
//! keeps most of a large backlog out of the index during an edit.

mod accounts;
mod backfill;
pub(super) mod dormant;
mod flows;
mod hard_blockers;
mod heads;
pub(super) mod holds;
pub(super) mod index;
mod keeping;
mod lines;
pub(super) mod oversized;
mod replacement;
mod reservations;
mod resources;
mod shares;
mod sharing;
pub(super) mod spare;
mod spare_cache;
mod turns;
mod worker_offers;
