//! A pool with a concurrency limit and a fixed-window rate.

use fermata_audit::{Expectation, Rate, Windows};
use serde_json::{Value, json};

use crate::wait::now_us;

/// More than any run queues.
const QUEUE_MAX: u64 = 100_000;

/// The limits of the pool.
#[derive(Clone, Copy, Debug)]
pub struct RatedPool {
    /// The concurrency limit.
    pub amount: u64,
    /// The rate.
    pub starts_per_window: u64,
    /// The length of the UTC-aligned window.
    pub window_s: u32,
}

impl RatedPool {
    /// An event with these limits, optionally in a shared pool.
    #[must_use]
    pub fn event(&self, cap_key: Option<&str>) -> Value {
        let mut job = json!({"type": "job", "amount": self.amount, "rate": self.starts_per_window,
            "window": self.window_s, "align": "utc"});
        if let Some(key) = cap_key {
            job["cap_key"] = json!(key);
        }
        json!({"limits": [job, {"type": "queue", "amount": QUEUE_MAX}]})
    }

    /// The same limits, as the audit checks them.
    #[must_use]
    pub fn expectation(&self, pool: &str) -> Expectation {
        Expectation {
            pool: pool.to_owned(),
            amount: Some(self.amount),
            rate: Some(Rate {
                count: self.starts_per_window,
                windows: Windows::UtcS(self.window_s),
            }),
        }
    }
}

/// The length of a UTC-aligned window that is at least ten minutes from both of its boundaries.
#[must_use]
pub fn long_window_s() -> i64 {
    let now_s = now_us() / 1_000_000;
    let lengths = 3_600..7_200;
    let far = |length: &i64| (600..length - 600).contains(&(now_s % length));
    lengths.into_iter().find(far).expect("a suitable length")
}
