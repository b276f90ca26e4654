//! Replaces an attempt's estimates with the costs that its completion reports (S65, S81).

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{JobQuotas, legacy};
use crate::engine::ledger::{LedgerSettlement, Reported};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{Attempt, Note};
use crate::model::quota::{Cost, Report, Settlement};
use crate::parts::gates::{Applicant, JobWindow};

/// When the ledger settles an attempt.
#[derive(Clone, Copy)]
enum Posting<'a> {
    Now(&'a LedgerSettlement<'a>),
    /// With a charge under its usage ID (S162).
    Later,
    /// The job has no quota, or the format has no ledger.
    Never,
}

impl Posting<'_> {
    fn covers(self, window: &JobWindow<'_>) -> bool {
        match self {
            Self::Now(_) => window.is_budget(),
            Self::Later => window.is_long(),
            Self::Never => false,
        }
    }
}

/// An active attempt and the costs to settle for it.
struct Settling<'a> {
    job: &'a Applicant,
    attempt: &'a Attempt,
    windows: &'a [JobWindow<'a>],
    costs: &'a [Cost],
    posting: Posting<'a>,
}

impl JobQuotas<'_> {
    /// Settles all `windows` of an active attempt, and follows what the vendor said.
    pub(crate) fn settle_report(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        windows: &[JobWindow<'_>],
        report: &Report,
        attributes: &[Attribute],
    ) {
        let key = find_attribute!(attributes, Key);
        let is_confined = self.access.is_confined_id(key, self.header.features());
        let costs = &*self.costs_to_settle(job, &report.costs, is_confined);
        let usage_id = find_attribute!(attributes, UsageId);
        let is_deferred = usage_id.is_some_and(|id| self.defer_usage(job, attempt, id, key));
        let reported = Reported {
            costs: &report.costs,
            confined: costs,
            is_confined,
        };
        let is_posted = self.settle_costs(job, attempt, windows, reported, is_deferred);
        self.recorder().record_report(job, report, is_posted);
        if report.throttle.is_none() && find_attribute!(attributes, Refused).is_some() {
            self.recorder().record_refusal(job);
        }
        if self.header.features().has_slowdowns() {
            self.learn_from_vendor(job, attempt, costs, attributes);
        } else {
            legacy::follow_vendor(self, job, attempt, attributes);
        }
    }

    /// Settles an active attempt that ends without a report at the maximum costs that budgets hold for it,
    /// because the vendor may have billed that much. Other rates keep the estimate.
    pub(crate) fn settle_at_maximum(&mut self, job: &Applicant, attempt: &Attempt) {
        let mut budgets = self.gates().windows_of(job, "");
        budgets.retain(JobWindow::is_budget);
        let is_held = |cost: &&Cost| {
            let unit = &*cost.window;
            cost.amount > job.cost_of_rate(unit, unit)
                && budgets.iter().any(|budget| budget.unit() == Some(unit))
        };
        let maximum = job.costs_max.as_deref().unwrap_or_default();
        let costs = &Vec::from_iter(maximum.iter().filter(is_held).cloned());
        let reported = Reported {
            costs,
            confined: costs,
            is_confined: false,
        };
        self.settle_costs(job, attempt, &budgets, reported, false);
    }

    /// Returns whether the ledger has recorded the costs, or will under a usage ID.
    fn settle_costs(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        windows: &[JobWindow<'_>],
        reported: Reported<'_>,
        is_deferred: bool,
    ) -> bool {
        let costs = reported.confined;
        self.bookkeeper().release_reservation(job.number());
        let settlement = if is_deferred {
            None
        } else {
            self.bookkeeper().prepare_settlement(job, reported)
        };
        let posting = match &settlement {
            Some(settlement) => Posting::Now(settlement),
            None if is_deferred => Posting::Later,
            None => Posting::Never,
        };
        let settling = Settling {
            job,
            attempt,
            windows,
            costs,
            posting,
        };
        for cost in costs {
            self.settle(&settling, cost);
        }
        if let Some(settlement) = &settlement {
            let started_at = attempt.confirmed_at.unwrap_or(attempt.at);
            self.bookkeeper().post_settlement(job, settlement);
            self.recorder()
                .record_settlement(job, settlement, started_at);
            let surplus = |unit: &str| settlement.surplus(unit);
            self.refund_former_ancestors(job, attempt, settlement.ancestors(), &surplus);
        }
        self.scheduler().account_for_settlement(job, reported.costs);
        is_deferred || settlement.is_some()
    }

    /// The reported costs, which are lowered for a confined key like its charges.
    pub(super) fn costs_to_settle<'c>(
        &self,
        job: &Applicant,
        reported: &'c [Cost],
        is_confined: bool,
    ) -> Cow<'c, [Cost]> {
        if is_confined && !reported.is_empty() {
            Cow::Owned(self.view().confine_report(job, reported))
        } else {
            Cow::Borrowed(reported)
        }
    }

    /// Refunds or charges the difference between one actual cost and its estimate. A cost for a unit
    /// skips the windows that another cost names by ID. Budgets follow the ledger, if there is one.
    fn settle(&mut self, settling: &Settling<'_>, cost: &Cost) {
        let Settling { job, posting, .. } = *settling;
        let is_meant = |window: &&JobWindow<'_>| {
            let has_own_cost = (settling.costs.iter()).any(|other| *other.window == *window.name);
            window.name == *cost.window || (!has_own_cost && window.unit() == Some(&cost.window))
        };
        let mut first_charged = None;
        for window in settling.windows.iter().filter(is_meant) {
            // A budget may have held more than the estimate.
            let estimate = window
                .unit()
                .map(|unit| job.cost_of_rate(&window.name, unit));
            first_charged.get_or_insert(estimate.unwrap_or(window.cost));
            if !posting.covers(window) {
                self.settle_window(job, settling.attempt, window, cost.amount);
            }
        }
        let unlimited = match posting {
            Posting::Now(settlement) => settlement
                .differences()
                .find(|(unit, _)| **unit == *cost.window),
            Posting::Later => return,
            Posting::Never => None,
        };
        let unlimited =
            unlimited.map(|(_, difference)| cost.amount.saturating_add_signed(-difference));
        let note = match first_charged.or(unlimited) {
            Some(charged) => Note::Settled(Box::new(Settlement {
                window: cost.window.clone(),
                charged,
                actual: cost.amount,
            })),
            None => Note::UnknownWindow(cost.window.clone()),
        };
        self.jobs.log(job.number(), note, self.header.now());
    }

    fn settle_window(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        window: &JobWindow<'_>,
        actual: u64,
    ) {
        if actual > window.cost {
            self.scopes()
                .charge_overrun(job, window, actual - window.cost);
        } else if actual < window.cost {
            let surplus = window.cost - actual;
            match &window.of_quota {
                Some(rate) => self.refund_rate(job, attempt, rate, surplus),
                None => self.scopes().refund(&window.name, attempt, surplus),
            }
        }
    }
}
