//! No request starves at the head of its queue. A *gate* is a concurrency or rate limit that it
//! must pass.
//!
//! > S97: Once a managed head that fits its limits ranks first, it starts within 3 times the sum of
//! > its gates' longest waits. Only finitely many jobs go first.
//!
//! Failovers stretch waits, so they are counted in *rounds*, 3 for each gate (S93). A round lasts for
//! one window and until the jobs that ran at its beginning have ended, and thus outlasts the wait that
//! was in progress. An edit or a backoff voids the guarantee, and the count begins again.

use super::Observations;
use crate::coverage::Counter;
use crate::quotas::fair::{COUNT_MAX, Head, QuotaState, Timeline, WINDOW_US};

const WAITS_PER_GATE_MAX: u64 = 3;
/// The most units that another tenant of equal priority may get while a head waits. Fair queueing
/// (S95) allows one window's worth each for that tenant's lag behind virtual time, for the finish
/// tag of its own head, and for the cost of the waiting head.
const LEAD_MAX: u64 = 3 * COUNT_MAX;

pub(super) fn check(observed: &mut Observations, timeline: &Timeline) {
    for (position, state) in timeline.states.iter().enumerate() {
        let (earlier, rest) = timeline.states.split_at(position);
        let is_new = |head: &&Head| earlier.last().is_none_or(|it| !it.has_head(&head.id));
        for head in state.heads.iter().filter(is_new) {
            let waiting = rest.iter().take_while(|it| it.has_head(&head.id));
            let first = waiting.filter(|it| ranks_first(timeline, head, state, it));
            check_head(observed, timeline, head, &Vec::from_iter(first));
        }
    }
}

/// Whether no other tenant can rank before a request that has been a head since `since`.
fn ranks_first(timeline: &Timeline, head: &Head, since: &QuotaState, now: &QuotaState) -> bool {
    let grants = &timeline.grants[since.grants..now.grants];
    let tenants = timeline.plan.tenants.iter();
    tenants.filter(|it| *it != head.tenant).all(|other| {
        let theirs = grants.iter().filter(|grant| grant.tenant == other);
        let charged: u64 = theirs.map(|grant| grant.cost).sum();
        other.priority < head.tenant.priority
            || other.priority == head.tenant.priority && charged > LEAD_MAX
    })
}

/// Checks the states in which the head waited and ranked first.
fn check_head(
    observed: &mut Observations,
    timeline: &Timeline,
    head: &Head,
    states: &[&QuotaState],
) {
    let Some(mut begun) = states.first() else {
        return;
    };
    let gates = 1 + u64::from(head.tenant.needs_slot);
    let mut rounds = 0;
    for state in states {
        if begun.has_backoff || state.has_backoff || state.revision != begun.revision {
            (begun, rounds) = (state, 0);
        } else if state.at_us >= begun.at_us + WINDOW_US
            && (!head.tenant.needs_slot || begun.running.is_disjoint(&state.running))
        {
            (begun, rounds) = (state, rounds + 1);
            observed.coverage.count(Counter::Rounds);
        }
        if rounds == WAITS_PER_GATE_MAX * gates {
            return observed.violate(format!(
                "starvation: {} ranks first, but is still queued at entry {} after {rounds} waits",
                head.id, state.index
            ));
        }
    }
    let has_waited_for_slot = |it: &&QuotaState| timeline.free_slots(it) == Some(0);
    if head.tenant.needs_slot
        && states.iter().any(has_waited_for_slot)
        && !states.iter().all(has_waited_for_slot)
    {
        observed.coverage.count(Counter::TwoGates);
    }
}
