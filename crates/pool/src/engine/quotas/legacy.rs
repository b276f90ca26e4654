//! On format 4, adjusts the paces of rates to what completions say about the vendor (S134).

use alloc::vec::Vec;

use super::JobQuotas;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::calendar::Period;
use crate::model::job::Attempt;
use crate::model::legacy::vendor::Vendor;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use crate::model::vendor::{Call, VendorReading};
use crate::parts::gates::{Applicant, Need};

/// Vendors that name no window count by the minute.
const WINDOW_S_DEFAULT: u64 = 60;

/// The rate that a reading is about: the longest that is no longer than the vendor's window.
fn rate_of<'a>(reading: &VendorReading, needs: &'a [Need<'a>]) -> Option<&'a Need<'a>> {
    let window_s = Some(reading.per_seconds.unwrap_or(WINDOW_S_DEFAULT))
        .filter(|seconds| *seconds < Period::Day.nominal_s().into())?;
    let fitting = needs.iter().filter(|need| {
        need.rate.unit == reading.unit && u64::from(need.rate.settings().window_s) <= window_s
    });
    fitting.max_by_key(|need| need.rate.settings().window_s)
}

/// Applies the readings and the throttle of an active attempt to the nearest quota that follows its vendor.
pub(super) fn follow_vendor(
    quotas: &mut JobQuotas<'_>,
    job: &Applicant,
    attempt: &Attempt,
    attributes: &[Attribute],
) {
    let level = job
        .levels()
        .find(|level| level.stored.quota.options.follow_vendor);
    let level = level.filter(|_| quotas.may_slow_all_tenants(job.number(), attributes));
    let Some((level, began_at)) = level.zip(attempt.confirmed_at) else {
        return;
    };
    let now = quotas.now();
    let call = |need: &Need<'_>| Call {
        began_at,
        now,
        cost: need.cost,
    };
    let needs = Vec::from_iter(
        job.quota_needs()
            .filter(|need| need.pool == level.pool && need.rate.settings().is_short()),
    );
    let mut is_explained = false;
    for reading in find_attribute!(attributes, Vendor).into_iter().flatten() {
        let Some(need) = rate_of(reading, &needs) else {
            continue;
        };
        is_explained |= reading.is_used_up(need.cost);
        adjust_pace(quotas, need, |vendor, rate| {
            vendor.read(rate, reading, call(need))
        });
    }
    let Some(throttle) = find_attribute!(attributes, Throttle) else {
        return;
    };
    // The pool's ID stands for the whole quota.
    let named = throttle
        .window
        .as_deref()
        .filter(|id| quotas.windows.number(id) != Some(job.pool));
    for need in needs
        .iter()
        .filter(|need| named.is_none_or(|id| need.id() == id))
    {
        adjust_pace(quotas, need, |vendor, rate| {
            if !is_explained {
                vendor.refuse(rate, call(need));
            }
            // Tokens that accrued during the backoff would be spent in one burst after it.
            Some(now.plus_s(throttle.retry_after_s.min(rate.window_s.into())))
        });
    }
}

/// `learn` returns the time before which the pace accrues no tokens.
fn adjust_pace(
    quotas: &mut JobQuotas<'_>,
    need: &Need<'_>,
    learn: impl FnOnce(&mut Vendor, &Rate) -> Option<Instant>,
) {
    let (Some(scope), declared, now) = (need.scope, need.rate.settings(), quotas.now()) else {
        return;
    };
    quotas.windows.change_pace(scope, declared, now, |pace, _| {
        let stop = learn(&mut pace.vendor, &declared);
        pace.spent_until = pace.spent_until.max(stop.unwrap_or_default());
    });
}
