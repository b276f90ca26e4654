//! The working copy of one tenant's windows. A tenant with a row has no override.

use crate::collections::violations::Required;
use crate::model::format::{COMPACT_TENANTS, Features};
use crate::model::limits::Style;
use crate::model::named_quota::{QuotaRate, RATES_MAX};
use crate::model::rate::RateOverride;
use crate::model::tenant::{TenantEdit, TenantRow, TenantSet};
use crate::model::time::{Instant, Stamp};
use crate::model::window::carry_over::{added, carry_over};
use crate::model::window::history::{END, History};
use crate::model::window::meter::{Charge, Meter};
use alloc::vec::Vec;
use smallvec::SmallVec;

#[derive(Default)]
pub(super) struct Meters<'a> {
    /// Includes the windows of removed rates, until they expire.
    pub(super) open: SmallVec<[(&'a QuotaRate, Meter); 2]>,
    /// The numbers of the sliding windows that were dropped, whose history must be swept.
    pub(super) closed: Vec<u64>,
}

impl<'a> Meters<'a> {
    /// The windows as they are stored, without the edits that the row has missed.
    pub(super) fn unpack(set: &'a TenantSet, row: &TenantRow) -> Self {
        let mut open = SmallVec::with_capacity(row.windows.len());
        for window in &row.windows {
            let rate = set.rate_of(window).required();
            open.extend(rate.map(|rate| (rate, window.meter(rate.settings()))));
        }
        Self {
            open,
            closed: Vec::new(),
        }
    }

    fn position(&self, rate: &QuotaRate) -> Option<usize> {
        self.open.iter().position(|(of, _)| of.has_window_of(rate))
    }

    pub(super) fn close_expired(&mut self, now: Instant, history: &History) {
        self.close_if(|_, meter| meter.is_expired(RateOverride::default(), now, history));
    }

    fn close_if(&mut self, is_over: impl Fn(&QuotaRate, &Meter) -> bool) {
        self.open.retain(|(rate, meter)| {
            let is_over = is_over(rate, meter);
            if is_over && meter.settings.style == Style::Sliding {
                self.closed.push(meter.number);
            }
            !is_over
        });
    }

    /// When memory can next be freed: the history of a sliding window, or the whole row.
    pub(super) fn next_check(&self, history: &History) -> Instant {
        let (mut first_sliding, mut last) = (END, Instant::EPOCH);
        for (_, meter) in &self.open {
            let expires_at = meter
                .expires_at(RateOverride::default(), history)
                .unwrap_or(END);
            last = last.max(expires_at);
            if meter.settings.style == Style::Sliding {
                first_sliding = first_sliding.min(expires_at);
            }
        }
        first_sliding.min(last)
    }

    /// Returns the number of the window that was charged. If one must be opened, `new_window` gives its
    /// number and the end of its period.
    pub(super) fn charge(
        &mut self,
        (rate, cost): (&'a QuotaRate, u64),
        mut stamp: Stamp,
        history: &mut History,
        new_window: impl FnOnce() -> (u64, Option<Instant>),
    ) -> u64 {
        let charge = Charge {
            job: None,
            settings: rate.settings(),
            cost,
        };
        let position = self.position(rate).unwrap_or_else(|| {
            let (number, period_end) = new_window();
            stamp.boundaries.day = period_end.unwrap_or(stamp.boundaries.day);
            self.open.push((
                rate,
                Meter::open(number, &charge, RateOverride::default(), &stamp),
            ));
            self.open.len() - 1
        });
        let (_, meter) = &mut self.open[position];
        meter.charge(
            &charge,
            RateOverride::default(),
            (&stamp, Features::of(COMPACT_TENANTS)),
            history,
        );
        meter.number
    }

    /// Applies an edit that opens no window.
    pub(super) fn adjust(&mut self, edit: &'a TenantEdit, history: &History) {
        self.close_expired(edit.stamp.at, history);
        self.close_if(|rate, _| edit.discarded.iter().any(|named| named.has_window_of(rate)));
        for (rate, period_end) in edit.after.iter().zip(&edit.period_ends) {
            if let Some(position) = self.position(rate) {
                let next = continued(
                    self.open[position].1,
                    (rate, *period_end),
                    &edit.stamp,
                    history,
                );
                if let Some(meter) = next.required() {
                    self.open[position] = (rate, meter);
                }
            }
        }
    }

    /// Applies any edit to the row with this number.
    pub(super) fn replay(&mut self, edit: &'a TenantEdit, row: u64, history: &mut History) {
        let Some(first_window) = edit.first_window else {
            return self.adjust(edit, history);
        };
        let TenantEdit {
            stamp,
            before,
            after,
            ..
        } = edit;
        self.close_expired(stamp.at, history);
        let mut windows = Vec::from_iter(before.iter().chain(added(before, after)).map(|rate| {
            (
                rate,
                self.position(rate)
                    .map(|position| (self.open.remove(position).1, RateOverride::default())),
            )
        }));
        let inherited = carry_over((before, after), &mut windows, stamp.at, history);
        for (position, (rate, inherited)) in after.iter().zip(inherited).enumerate() {
            let period_end = edit.period_ends[position];
            let (mut used, mut used_min) = (0, inherited.used_min(rate, RateOverride::default()));
            if let Some((old, _)) = inherited.window {
                if let Some(meter) = continued(old, (rate, period_end), stamp, history) {
                    used = meter.used(RateOverride::default(), stamp.at, history);
                    self.open.push((rate, meter));
                    self.close_expired(stamp.at, history);
                } else {
                    used_min = used_min.max(old.used(RateOverride::default(), stamp.at, history));
                    self.closed.push(old.number);
                }
            }
            if used_min > used {
                let number = first_window + row * RATES_MAX as u64 + position as u64;
                self.charge((rate, used_min - used), *stamp, history, || {
                    (number, period_end)
                });
            }
        }
        self.open.extend(
            windows
                .into_iter()
                .filter_map(|(rate, window)| Some((rate, window?.0))),
        );
    }
}

/// The same window under an edited rate, or `None` if the style differs.
fn continued(
    mut meter: Meter,
    (rate, period_end): (&QuotaRate, Option<Instant>),
    stamp: &Stamp,
    history: &History,
) -> Option<Meter> {
    let (old, new) = (meter.settings, rate.settings());
    if [old.style, new.style] == [Style::Sliding; 2] && old.window_s == new.window_s {
        // Only a new length needs a recount of the history.
        meter.settings = new;
    } else {
        meter = meter.continued(
            new,
            (RateOverride::default(), RateOverride::default()),
            stamp,
            history,
        )?;
    }
    if let Some(ends_at) = period_end {
        meter.end_at(ends_at);
    }
    Some(meter)
}
