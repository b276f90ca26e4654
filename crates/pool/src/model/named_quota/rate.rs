//! The settings, names and window IDs of a quota's rate.

use alloc::borrow::Cow;
use alloc::format;
use alloc::string::String;

use super::{Length, QuotaRate, TENANT_GATE};
use crate::collections::digest::hash_of;
use crate::model::calendar::{Period, split_calendar_name};
use crate::model::id::{QuotaWindow, check_key, check_unit};
use crate::model::job::ScopeNumber;
use crate::model::limits::{Align, InvalidField, Style, validate_size};
use crate::model::rate::{Rate, saturate};

impl QuotaRate {
    /// Creates a rate.
    #[must_use]
    pub fn new(unit: &str, count: u64, length: Length) -> QuotaRate {
        let unit = unit.into();
        QuotaRate {
            unit,
            count,
            length,
        }
    }

    /// The zone and period, if the rate has them.
    #[must_use]
    pub fn period(&self) -> Option<(&str, Period)> {
        match &self.length {
            Length::Seconds { .. } => None,
            Length::Period { period, time_zone } => Some((time_zone, *period)),
        }
    }

    /// The day on which its month begins; 1 for any other rate.
    #[must_use]
    pub fn starts_on(&self) -> u8 {
        self.period()
            .map_or(1, |(calendar, _)| split_calendar_name(calendar).1)
    }

    /// The settings of its window. A period is a local window of its nominal length.
    #[must_use]
    pub fn settings(&self) -> Rate {
        let (window_s, style, align, burst) = match self.length {
            Length::Seconds {
                per_seconds,
                style,
                burst,
            } => (saturate(per_seconds), style, Align::Utc, burst),
            Length::Period { period, .. } => (period.nominal_s(), Style::Fixed, Align::Local, None),
        };
        Rate {
            count: self.count,
            window_s,
            style,
            align,
            burst: burst.unwrap_or(self.count),
        }
    }

    /// Whether the rates have the same unit and length.
    pub(crate) fn has_window_of(&self, other: &QuotaRate) -> bool {
        let length = |rate: &QuotaRate| (rate.period().is_some(), rate.settings().window_s);
        self.unit == other.unit && length(self) == length(other)
    }

    pub(crate) fn is_budget_of(&self, unit: &str, period: Period) -> bool {
        *self.unit == *unit && self.period().is_some_and(|(_, own)| own == period)
    }

    /// Its unit and length, as people type them, such as `tokens/1m` or `tokens/month`.
    #[must_use]
    pub fn name(&self) -> String {
        let Length::Seconds { per_seconds, .. } = self.length else {
            return format!("{}/{}", self.unit, self.length_text());
        };
        let mut units = [("d", 86_400), ("h", 3_600), ("m", 60)].into_iter();
        let (suffix, unit_s) = units
            .find(|(_, unit_s)| per_seconds.is_multiple_of(*unit_s))
            .unwrap_or(("s", 1));
        format!("{}/{}{suffix}", self.unit, per_seconds / unit_s)
    }

    fn length_text(&self) -> Cow<'static, str> {
        match &self.length {
            Length::Seconds { per_seconds, .. } => format!("{per_seconds}s").into(),
            Length::Period { period, .. } => period.word().into(),
        }
    }

    /// Whether the ID has this rate's unit and length.
    pub(crate) fn is_named_by(&self, id: &QuotaWindow<'_>) -> bool {
        *self.unit == *id.unit && self.length_text() == id.length
    }

    /// The rate of an open window, which may have left the quota. The window knows its end, and so needs
    /// no time zone.
    pub(crate) fn of_window(id: &QuotaWindow<'_>, settings: Rate) -> QuotaRate {
        let mut periods = [Period::Day, Period::Week, Period::Month].into_iter();
        let length = match periods.find(|period| period.word() == id.length) {
            Some(period) => Length::Period {
                period,
                time_zone: "".into(),
            },
            None => Length::Seconds {
                per_seconds: settings.window_s.into(),
                style: settings.style,
                burst: Some(settings.burst),
            },
        };
        QuotaRate::new(id.unit, settings.count, length)
    }

    /// A synthetic scope number that identifies this per-tenant rate, since a tenant's row has no
    /// scopes.
    pub(crate) fn tenant_gate(&self) -> ScopeNumber {
        ScopeNumber(
            TENANT_GATE
                | hash_of(&(
                    &self.unit,
                    self.period().is_some(),
                    self.settings().window_s,
                )),
        )
    }

    /// The ID of the rate's window, unless that is the pool's.
    pub(crate) fn bucket_id(&self, quota: &str, tenant: Option<&str>) -> String {
        let window = QuotaWindow {
            quota: quota.into(),
            unit: &self.unit,
            length: &self.length_text(),
            tenant,
        };
        window.name()
    }

    pub(super) fn check(&self) -> Result<(), InvalidField> {
        check_unit("unit", &self.unit)?;
        let (seconds, style, burst) = match &self.length {
            Length::Seconds {
                per_seconds,
                style,
                burst,
            } => (Some(*per_seconds), *style, *burst),
            Length::Period { time_zone, .. } => {
                check_key("time_zone", time_zone)?;
                (None, Style::Fixed, None)
            }
        };
        validate_size("count", self.count, 1, "per_seconds", seconds, style, burst)
    }
}
