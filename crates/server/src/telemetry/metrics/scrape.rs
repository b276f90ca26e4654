//! The values read for one scrape. Each scrape starts empty, so the series of a removed node or
//! pool disappear.

use prometheus::proto::MetricFamily;
use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, Opts, Registry};

use crate::state::metrics::register;

const PREFIX: &str = "fermata_";

#[derive(Default)]
pub(super) struct Scrape(Registry);

impl Scrape {
    pub(super) fn gauge(&self, name: &str, help: &str, value: f64) {
        register(&self.0, Gauge::with_opts(options(name, help))).set(value);
    }

    pub(super) fn counter(&self, name: &str, help: &str, value: u64) {
        register(&self.0, IntCounter::with_opts(options(name, help))).inc_by(value);
    }

    /// Adds a gauge with one series for each value of `label`.
    pub(super) fn gauges<L: AsRef<str>>(
        &self,
        name: &str,
        help: &str,
        label: &str,
        series: impl IntoIterator<Item = (L, f64)>,
    ) {
        let series = series.into_iter().map(|(label, value)| ([label], value));
        self.labelled_gauges(name, help, [label], series);
    }

    /// Like [`Self::gauges`], with several labels.
    pub(super) fn labelled_gauges<L: AsRef<str>, const N: usize>(
        &self,
        name: &str,
        help: &str,
        labels: [&str; N],
        series: impl IntoIterator<Item = ([L; N], f64)>,
    ) {
        let gauges = register(&self.0, GaugeVec::new(options(name, help), &labels));
        for (labels, value) in series {
            let labels: [&str; N] = labels.each_ref().map(AsRef::as_ref);
            gauges.with_label_values(&labels).set(value);
        }
    }

    /// Adds a counter with one series for each value of `label`.
    pub(super) fn counters(
        &self,
        name: &str,
        help: &str,
        label: &str,
        series: impl IntoIterator<Item = (&'static str, u64)>,
    ) {
        let series = series.into_iter().map(|(label, value)| ([label], value));
        self.labelled_counters(name, help, [label], series);
    }

    /// Like [`Self::counters`], with several labels.
    pub(super) fn labelled_counters<'a, const N: usize>(
        &self,
        name: &str,
        help: &str,
        labels: [&str; N],
        series: impl IntoIterator<Item = ([&'a str; N], u64)>,
    ) {
        let counters = register(&self.0, IntCounterVec::new(options(name, help), &labels));
        for (labels, value) in series {
            counters.with_label_values(&labels).inc_by(value);
        }
    }

    pub(super) fn finish(self) -> Vec<MetricFamily> {
        self.0.gather()
    }
}

fn options(name: &str, help: &str) -> Opts {
    Opts::new(format!("{PREFIX}{name}"), help)
}
