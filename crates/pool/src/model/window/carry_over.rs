//! Decides what each rate of an edited quota inherits from the earlier rates (S82).

use super::history::History;
use super::meter::Meter;
use crate::model::limits::Style;
use crate::model::named_quota::QuotaRate;
use crate::model::rate::RateOverride;
use crate::model::time::Instant;
use alloc::vec::Vec;

/// An open window that was taken from its rate, and the override that it had there.
pub(crate) type Detached = (Meter, RateOverride);

/// What a rate starts with after an edit.
pub(crate) struct Inheritance {
    pub(crate) window: Option<Detached>,
    used: u64,
}

impl Inheritance {
    /// The rate must be charged up to this amount.
    pub(crate) fn used_min(&self, rate: &QuotaRate, r#override: RateOverride) -> u64 {
        let settings = rate.settings();
        match settings.style {
            // A month's usage would leave a small bucket in debt for weeks.
            Style::TokenBucket => self.used.min(settings.under(r#override).capacity()),
            Style::Fixed | Style::Sliding => self.used,
        }
    }
}

/// The rates that an edit adds.
pub(crate) fn added<'a>(
    before: &[QuotaRate],
    after: &'a [QuotaRate],
) -> impl Iterator<Item = &'a QuotaRate> {
    after.iter().filter(|rate| !is_in(before, rate))
}

fn is_in(rates: &[QuotaRate], rate: &QuotaRate) -> bool {
    rates.iter().any(|other| other.has_window_of(rate))
}

/// Returns the inheritance of each rate in `after`.
///
/// `windows` has the rates of `before`, and then the [`added`] ones, which may have left a window when
/// they were removed earlier. The windows that no rate inherits stay in it.
pub(crate) fn carry_over(
    (before, after): (&[QuotaRate], &[QuotaRate]),
    windows: &mut [(&QuotaRate, Option<Detached>)],
    now: Instant,
    history: &History,
) -> Vec<Inheritance> {
    let earlier = windows[..before.len()].to_vec();
    let inherit = |rate: &QuotaRate| {
        let own = windows.iter_mut().find(|(of, _)| of.has_window_of(rate));
        let mut window = own.and_then(|(_, window)| window.take());
        if is_in(before, rate) {
            return Inheritance { window, used: 0 };
        }
        let settings = rate.settings();
        let of_unit = earlier
            .iter()
            .filter_map(|(of, window)| window.filter(|_| of.unit == rate.unit));
        let known = of_unit.map(|(meter, r#override)| {
            meter.used_within(settings.length_us(), r#override, now, history)
        });
        let mut used = known.max().unwrap_or(0);

        let is_replaced = |old| !is_in(after, old) && old.unit == rate.unit;
        if let Some(replaced) = before.iter().position(is_replaced)
            && let Some((meter, r#override)) = earlier[replaced].1
        {
            let can_continue =
                window.is_none() && [meter.settings.style, settings.style] == [Style::Sliding; 2];
            match windows[replaced].1.take_if(|_| can_continue) {
                Some(continued) => window = Some(continued),
                None => used = used.max(meter.used(r#override, now, history)),
            }
        }
        Inheritance { window, used }
    };
    after.iter().map(inherit).collect()
}
