//! The workload's windows, events and tenants.

use fermata_audit::quota::{self, Quota};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event};
use fermata_pool::limits::{
    Align, JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style,
};
use rand::RngExt;
use rand::rngs::StdRng;
use std::collections::BTreeMap;

const PREFIX: &str = "metered";
pub(super) const RETRIES: u32 = 1;

/// A window with a constant rate.
pub(super) struct Window {
    pub(super) id: &'static str,
    style: Style,
    /// Costs are multiples of this.
    unit: u64,
    /// The rate and the burst, in multiples of `unit`.
    size: u64,
    window_s: u32,
}

const FIXED: Window = Window {
    id: "cap:metered-fixed",
    style: Style::Fixed,
    unit: 1,
    size: 20,
    window_s: 2,
};
/// Its counts need 64 bits.
pub(super) const TOKENS: Window = Window {
    id: "rate:tokens",
    style: Style::TokenBucket,
    unit: 10_000_000_019,
    size: 12,
    window_s: 1,
};
/// Its counts are large enough for rounded timestamps (S63).
pub(super) const REQUESTS: Window = Window {
    id: "rate:requests",
    style: Style::Sliding,
    unit: 30_011,
    size: 12,
    window_s: 2,
};
pub(super) const WINDOWS: [&Window; 3] = [&FIXED, &TOKENS, &REQUESTS];

/// An event with a pool of its own.
pub(super) struct MeteredEvent {
    pub(super) id: &'static str,
    pub(super) windows: &'static [&'static Window],
    pub(super) tenants: &'static [&'static str],
}

/// Two pools share a bucket, and one tenant uses both (S70).
pub(super) static EVENTS: [MeteredEvent; 3] = [
    MeteredEvent {
        id: "metered-fixed",
        windows: &[&FIXED],
        tenants: &["a", "b", "c"],
    },
    MeteredEvent {
        id: "metered-tokens",
        windows: &[&TOKENS],
        tenants: &["d", "e"],
    },
    MeteredEvent {
        id: "metered-both",
        windows: &[&REQUESTS, &TOKENS],
        tenants: &["e"],
    },
];

/// Whether a job belongs to this workload.
pub(crate) fn is_metered(job: &str) -> bool {
    job.starts_with(PREFIX)
}

/// The rates that the checker expects.
pub(crate) fn expected_quotas() -> BTreeMap<String, Quota> {
    let expected = |window: &Window| {
        let count = window.count();
        let style = match window.style {
            Style::Fixed => quota::Style::Fixed,
            Style::Sliding => quota::Style::Sliding,
            Style::TokenBucket => quota::Style::TokenBucket { burst: count },
        };
        let quota = Quota {
            count,
            window_s: window.window_s,
            style,
        };
        (window.id.to_owned(), quota)
    };
    WINDOWS.map(expected).into()
}

impl Window {
    fn count(&self) -> u64 {
        self.size * self.unit
    }

    pub(super) fn random_cost(&self, random: &mut StdRng) -> u64 {
        random.random_range(1..=6) * self.unit
    }

    /// The `rate` limit of a bucket.
    pub(super) fn rate_limit(&self) -> RateLimit {
        RateLimit {
            key: self.id.trim_start_matches("rate:").into(),
            count: self.count(),
            per_seconds: self.window_s.into(),
            style: Some(self.style),
            burst: None,
            mode: Some(Mode::Wait),
        }
    }
}

impl MeteredEvent {
    pub(super) fn pool(&self) -> String {
        format!("cap:{}", self.id)
    }

    pub(super) fn definition(&self) -> Command {
        let mut job = JobLimit {
            amount: 3,
            cap_key: Some(self.id.into()),
            ..JobLimit::default()
        };
        let mut kinds = vec![
            LimitKind::Queue(QueueLimit { amount: 10_000 }),
            LimitKind::Retry(RetryLimit {
                amount: RETRIES.into(),
                duration: 1,
                backoff: None,
            }),
        ];
        for window in self.windows {
            if window.id == self.pool() {
                job.rate = window.count();
                job.window = Some(window.window_s.into());
                job.align = Some(Align::Utc);
            } else {
                kinds.push(LimitKind::Rate(window.rate_limit()));
            }
        }
        kinds.push(LimitKind::Job(job));
        let enabled = |kind| Limit {
            enabled: true,
            kind,
        };
        let command = Command::PutEvent {
            event: Box::new(Event {
                id: self.id.into(),
                enabled: true,
                limits: kinds.into_iter().map(enabled).collect(),
                ..Event::default()
            }),
            if_revision: None,
        };
        // No rate is inherited anyway. This puts rows of definition attributes into the state.
        command.with(vec![Attribute::NoInheritedRates])
    }
}
