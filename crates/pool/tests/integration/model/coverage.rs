//! Counts the rare cases of fair scheduling, so that a generator cannot stop reaching them unnoticed.

use super::history::{Fact, Gate, Model, Wait};
use fermata_pool::limits::Style;

/// How often each case must occur.
const OCCURRENCES_MIN: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    /// A head waits for another rate than the first that blocks it (S91).
    LaterRateAwaited,
    /// A job is charged to a held window (S92).
    Backfill(Style),
    BackfillOfSlot,
    BackfillByTake,
    KeptRate,
    KeptSlot,
    KeptServerAtRate,
    KeptServerAtSlot,
    /// A head reserves a server because of its weight (S94).
    HeavyReservation,
    StartOnReservedServer,
    /// Its tag moves a head away from its turn (S95).
    PlaceBeforeTurn,
    PlaceAfterTurn,
    /// An account opens ahead of the clock.
    Debt,
    MostDebts,
    Settlement,
    /// A queued job waits at a rate in `skip` mode (S96).
    SkipDuringBackoff,
}

const CASES: [Case; 18] = [
    Case::LaterRateAwaited,
    Case::Backfill(Style::Fixed),
    Case::Backfill(Style::Sliding),
    Case::Backfill(Style::TokenBucket),
    Case::BackfillOfSlot,
    Case::BackfillByTake,
    Case::KeptRate,
    Case::KeptSlot,
    Case::KeptServerAtRate,
    Case::KeptServerAtSlot,
    Case::HeavyReservation,
    Case::StartOnReservedServer,
    Case::PlaceBeforeTurn,
    Case::PlaceAfterTurn,
    Case::Debt,
    Case::MostDebts,
    Case::Settlement,
    Case::SkipDuringBackoff,
];

fn cases_of(wait: &Wait) -> impl Iterator<Item = Case> {
    let kept = wait.kept.iter().map(|gate| match gate {
        Gate::Rate(_) => Case::KeptRate,
        _ => Case::KeptSlot,
    });
    kept.chain(wait.reservation.as_ref().map(|_| match wait.gate {
        Gate::Rate(_) => Case::KeptServerAtRate,
        Gate::Slot(_) | Gate::TenantSlot(_) => Case::KeptServerAtSlot,
        Gate::Server => Case::HeavyReservation,
    }))
}

impl Model {
    pub(crate) fn reach_if(&mut self, has_occurred: bool, case: Case) {
        self.facts
            .extend(has_occurred.then_some(Fact::Reached(case)));
    }
}

/// Every occurrence of a case.
#[derive(Default)]
pub(crate) struct Coverage(Vec<Case>);

impl Coverage {
    pub(crate) fn add(&mut self, model: &Model) {
        for fact in &model.facts {
            match fact {
                Fact::Reached(case) => self.0.push(*case),
                Fact::Blocked(_, wait) => self.0.extend(cases_of(wait)),
                _ => {}
            }
        }
    }

    pub(crate) fn counts(&self) -> Vec<(Case, usize)> {
        let count = |case| (case, self.0.iter().filter(|it| **it == case).count());
        CASES.map(count).into()
    }

    pub(crate) fn assert_complete(&self) {
        let mut rare = self.counts();
        rare.retain(|it| it.1 < OCCURRENCES_MIN);
        assert!(rare.is_empty(), "the scenarios hardly reach {rare:?}");
    }
}
