//! The targets of weights, even sharing and following the vendor. The fairness benchmark uses this too.

use std::fmt;
use std::ops::RangeInclusive;

use fermata_pool::attribute::Attribute;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Quota, VendorReading};
use fermata_pool::quota::Throttle;

use super::callers::{BACKLOG, Callers, WINDOW_MS, assign, gold, put, run, tokens};
use super::harness::{Cluster, LATEST};

pub(crate) struct Figure(String, f64, RangeInclusive<f64>);

impl Figure {
    pub(crate) fn is_met(&self) -> bool {
        self.2.contains(&self.1)
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:.1}%", self.0, self.1)
    }
}

/// A quota of `count` per 5 s, in which the tenant `gold` has weight 3.
fn cluster(count: u64, style: Style, max: Option<u64>) -> Cluster {
    let (mut cluster, mut quota) = (Cluster::new(LATEST), Quota::new("q"));
    (quota.max, quota.rates) = (max, tokens(count, style));
    (quota.options.plans, quota.options.follow_vendor) = (gold(3, Vec::new()), true);
    cluster.apply_all(vec![put(&quota), assign("q", "gold", Some("gold"))]);
    cluster
}

pub(crate) fn measure(windows: i64) -> Vec<Figure> {
    let mut figures = Vec::new();
    for style in [Style::Sliding, Style::Fixed, Style::TokenBucket] {
        let mut add = |name: &str, percent, target| {
            figures.push(Figure(format!("{style:?}, {name}"), percent, target));
        };
        sharing(style, windows, &mut add);
        following(style, None, windows, &mut add);
        following(style, Some(0), windows, &mut |name, percent, target| {
            add(&format!("unknown window, {name}"), percent, target);
        });
    }
    figures
}

fn sharing(style: Style, windows: i64, add: &mut impl FnMut(&str, f64, RangeInclusive<f64>)) {
    let starts = |count, max, groups: [Callers; 2]| {
        run(
            &mut cluster(count, style, max),
            &groups,
            (1, windows),
            |_| Vec::new(),
        )
    };
    let (other, heavy) = (
        Callers {
            tenant: "b",
            ..BACKLOG
        },
        Callers {
            tenant: "gold",
            ..BACKLOG
        },
    );
    let light = starts(
        100,
        None,
        [
            BACKLOG,
            Callers {
                count: 1,
                pause_ms: 300,
                ..other
            },
        ],
    );
    add(
        "demand of a light tenant that is served",
        light[1] * 310.0 / 50.0,
        80.0..=101.0,
    );
    add("quota used beside it", light[0] + light[1], 90.0..=101.0);
    add(
        "rate at weight 3",
        starts(100, Some(8), [heavy, other])[0],
        72.0..=78.0,
    );
    for (name, long, target) in [
        ("slots of long jobs", BACKLOG, 47.0..=53.0),
        ("the same at weight 3", heavy, 72.0..=78.0),
    ] {
        let starts = starts(
            10_000,
            Some(8),
            [
                Callers {
                    run_ms: 2_000,
                    ..long
                },
                Callers {
                    run_ms: 100,
                    ..other
                },
            ],
        );
        add(name, starts[0] * 0.4 / 8.0 * 100.0, target);
    }
}

/// `style` is the vendor's.
fn following(
    style: Style,
    per_seconds: Option<u64>,
    windows: i64,
    add: &mut impl FnMut(&str, f64, RangeInclusive<f64>),
) {
    for (name, limit, others) in [
        ("half", 100, 0),
        ("half, 40% used by others", 100, 40),
        ("all, 40% used by others", 200, 80),
    ] {
        let mut vendor = Vendor {
            style,
            limit,
            others,
            per_seconds,
            ..Vendor::default()
        };
        let served = run(
            &mut cluster(200, Style::Sliding, Some(8)),
            &[BACKLOG],
            (1, windows),
            |ms| vendor.respond(ms),
        )[0];
        let refused = f64::from(vendor.refused) / windows as f64;
        add(
            &format!("vendor allows {name}: refused"),
            100.0 * refused / (served + refused),
            0.0..=2.0,
        );
        add(
            &format!("vendor allows {name}: used"),
            100.0 * served / (limit - others) as f64,
            85.0..=f64::MAX,
        );
    }
    let mut vendor = Vendor {
        style,
        per_seconds,
        ..Vendor::default()
    };
    let served = run(
        &mut cluster(200, Style::Sliding, Some(8)),
        &[BACKLOG],
        (4, windows),
        |ms| {
            vendor.limit = if ms < 3 * WINDOW_MS { 100 } else { 200 };
            vendor.respond(ms)
        },
    );
    add(
        "vendor's limit returns: used",
        served[0] / 2.0,
        85.0..=101.0,
    );
}

/// A stand-in with a limit per window, of which another consumer evenly asks for `others`.
#[derive(Default)]
struct Vendor {
    /// The window that its readings name.
    per_seconds: Option<u64>,
    style: Style,
    limit: i64,
    others: i64,
    calls_of_others: i64,
    accepted_ms: Vec<i64>,
    full_at_ms: i64,
    refused: u32,
}

impl Vendor {
    /// The remaining calls, and when the whole limit is back.
    fn state(&self, ms: i64) -> (i64, i64) {
        let since = |from_ms| {
            self.accepted_ms
                .iter()
                .rev()
                .take_while(|at| **at >= from_ms)
                .count() as i64
        };
        match self.style {
            Style::Fixed => (
                self.limit - since(ms - ms % WINDOW_MS),
                WINDOW_MS - ms % WINDOW_MS,
            ),
            Style::Sliding => (self.limit - since(ms - WINDOW_MS + 1), WINDOW_MS),
            Style::TokenBucket => {
                let refill_ms = (self.full_at_ms - ms).max(0);
                (self.limit * (WINDOW_MS - refill_ms) / WINDOW_MS, refill_ms)
            }
        }
    }

    fn accepts(&mut self, ms: i64) -> bool {
        let has_room = self.state(ms).0 > 0;
        if has_room {
            self.accepted_ms.push(ms);
            self.full_at_ms = self.full_at_ms.max(ms) + WINDOW_MS / self.limit;
        }
        has_room
    }

    fn respond(&mut self, ms: i64) -> Vec<Attribute> {
        while self.calls_of_others * WINDOW_MS < ms * self.others {
            self.accepts(self.calls_of_others * WINDOW_MS / self.others);
            self.calls_of_others += 1;
        }
        let is_refused = !self.accepts(ms);
        self.refused += u32::from(is_refused && ms >= WINDOW_MS);
        let (mut reading, (remaining, reset_ms)) = (VendorReading::default(), self.state(ms));
        (reading.unit, reading.limit) = ("tokens".into(), self.limit as u64);
        (reading.remaining, reading.reset_ms) = (Some(remaining as u64), Some(reset_ms as u64));
        reading.per_seconds = self.per_seconds;
        let throttle = is_refused.then_some(Attribute::Throttle(Throttle {
            retry_after_s: 1,
            window: None,
        }));
        throttle
            .into_iter()
            .chain([Attribute::Vendor(vec![reading])])
            .collect()
    }
}
