//! Counts the rare cases of fair scheduling and of events, so that a generator cannot stop reaching them unnoticed.

use super::history::{Fact, Gate, Job, Model, Wait};
use super::job_spec;
use super::named_quotas::is_tenant_backoff;
use fermata_pool::limits::Style;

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
    KeptWorkerAtRate,
    KeptWorkerAtSlot,
    /// A head reserves a worker because of its weight (S94).
    HeavyReservation,
    StartOnReservedWorker,
    /// Its tag moves a head away from its turn (S95).
    PlaceBeforeTurn,
    PlaceAfterTurn,
    /// An account opens ahead of the clock.
    Debt,
    MostDebts,
    Settlement,
    /// A queued job waits at a rate in `skip` mode (S96).
    SkipDuringBackoff,
    /// A head waits because of a `max` or a pause (S182, S183).
    WaitAtEventMax,
    WaitAtEventPause,
    WaitAtPoolPause,
    WaitAtBucketPause,
    WaitAtTenantPause,
    WaitAtParentPause,
    SecondPause,
    Resumed,
    PauseExpired,
    StartOnDedicatedWorker,
    PromotedInPool,
    PromotedInQuota,
    /// A job goes ahead of another lane's head (S187).
    PromotedPastLane,
    PromotedWhileDelayed,
    ReplacedWhileWaiting,
    ReplacedWhileRunning,
    /// A replacement inherits the rank and holds of a head (S189).
    ReplacedManagedHead,
    /// `delay_max_s` shortens a delay (S190).
    DelayShortened,
    Joined,
    JoinKeptBackoff,
    RetryDeclined,
    /// A replaced job, or one that declined, fails with retries left (S186, S188).
    RetryPrevented,
    /// Jobs of several events are queued at the rise to format 6.
    EventsMigrated,
    /// What became of a due time (S199, S200).
    Run(&'static str),
    /// A due time came before the last one's job had begun. The flag says whether its event was changed.
    Superseded(bool),
    StaleFiring,
    /// Whether a notification was due (S203).
    Notified(bool),
    AwaitedOtherWorker,
    AvoidedSuspects,
    RequeuedLoss,
}

pub(crate) const TRIGGER_CASES: [Case; 8] = [
    Case::Run("submitted"),
    Case::Run("missed"),
    Case::Run("skipped"),
    Case::Run("rejected"),
    Case::Superseded(false),
    Case::StaleFiring,
    Case::Notified(true),
    Case::Notified(false),
];

pub(crate) const FAIR_CASES: [Case; 18] = [
    Case::LaterRateAwaited,
    Case::Backfill(Style::Fixed),
    Case::Backfill(Style::Sliding),
    Case::Backfill(Style::TokenBucket),
    Case::BackfillOfSlot,
    Case::BackfillByTake,
    Case::KeptRate,
    Case::KeptSlot,
    Case::KeptWorkerAtRate,
    Case::KeptWorkerAtSlot,
    Case::HeavyReservation,
    Case::StartOnReservedWorker,
    Case::PlaceBeforeTurn,
    Case::PlaceAfterTurn,
    Case::Debt,
    Case::MostDebts,
    Case::Settlement,
    Case::SkipDuringBackoff,
];

pub(crate) const EVENT_CASES: [Case; 23] = [
    Case::WaitAtEventMax,
    Case::WaitAtEventPause,
    Case::WaitAtPoolPause,
    Case::WaitAtBucketPause,
    Case::WaitAtTenantPause,
    Case::WaitAtParentPause,
    Case::SecondPause,
    Case::Resumed,
    Case::PauseExpired,
    Case::StartOnDedicatedWorker,
    Case::PromotedInPool,
    Case::PromotedInQuota,
    Case::PromotedPastLane,
    Case::PromotedWhileDelayed,
    Case::ReplacedWhileWaiting,
    Case::ReplacedWhileRunning,
    Case::ReplacedManagedHead,
    Case::DelayShortened,
    Case::Joined,
    Case::JoinKeptBackoff,
    Case::RetryDeclined,
    Case::RetryPrevented,
    Case::EventsMigrated,
];

fn cases_of(wait: &Wait) -> impl Iterator<Item = Case> {
    let kept = wait.kept.iter().map(|gate| match gate {
        Gate::Rate(_) => Case::KeptRate,
        _ => Case::KeptSlot,
    });
    kept.chain(wait.reservation.as_ref().map(|_| match wait.gate {
        Gate::Rate(_) => Case::KeptWorkerAtRate,
        Gate::Event | Gate::Slot(_) | Gate::TenantSlot(_) => Case::KeptWorkerAtSlot,
        Gate::Worker => Case::HeavyReservation,
    }))
}

impl Model {
    /// The `max` or pause that a head waits for at this gate.
    pub(crate) fn case_of_wait(&self, job: &Job<'_>, gate: &Gate) -> Option<Case> {
        Some(match gate {
            Gate::Event if self.event_is_paused(job) => Case::WaitAtEventPause,
            Gate::Event => Case::WaitAtEventMax,
            Gate::Rate(scope) if self.pause(scope).is_some() => match scope {
                _ if is_tenant_backoff(gate) => Case::WaitAtTenantPause,
                scope if scope.starts_with("rate:") => Case::WaitAtBucketPause,
                scope if *scope == job_spec::pool_of(job) => Case::WaitAtPoolPause,
                _ => Case::WaitAtParentPause,
            },
            _ => return None,
        })
    }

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
                Fact::Joined { .. } => self.0.push(Case::Joined),
                Fact::RetryDeclined(_) => self.0.push(Case::RetryDeclined),
                _ => {}
            }
        }
    }

    pub(crate) fn counts(&self, cases: &[Case]) -> Vec<(Case, usize)> {
        let count = |case| (case, self.0.iter().filter(|it| **it == case).count());
        cases.iter().copied().map(count).collect()
    }

    pub(crate) fn assert_complete(&self, cases: &[Case], occurrences_min: usize) {
        let mut rare = self.counts(cases);
        rare.retain(|it| it.1 < occurrences_min);
        assert!(rare.is_empty(), "the scenarios hardly reach {rare:?}");
    }
}
