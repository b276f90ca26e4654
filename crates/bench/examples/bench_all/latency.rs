//! Measures the latency of single submissions and etcd puts at rising rates.

use crate::client::CLIENTS;
use crate::fermata::Submissions;
use crate::load::Load;
use crate::options::Options;
use crate::sample::{Sample, Spread};
use crate::{etcd, fermata};

/// Offered requests per second.
const RATES: [u32; 12] = [
    1_000, 2_000, 4_000, 6_000, 8_000, 12_000, 16_000, 20_000, 25_000, 30_000, 40_000, 50_000,
];
/// A system whose median latency is higher is building a backlog.
const SUSTAINED_P50_MS_MAX: f64 = 250.0;

#[derive(Clone, Copy, Debug)]
pub(crate) enum System {
    Fermata,
    Etcd,
}

impl System {
    pub(crate) fn name(self) -> &'static str {
        match self {
            System::Fermata => "fermata",
            System::Etcd => "etcd",
        }
    }

    async fn measure(self, load: Load) -> Sample {
        match self {
            System::Fermata => fermata::measure(Submissions::SINGLE, load).await,
            System::Etcd => etcd::measure(CLIENTS, load).await,
        }
    }
}

/// A system's latencies, up to the highest rate that it sustained.
pub(crate) struct Curve {
    pub(crate) system: System,
    pub(crate) points: Vec<Point>,
}

/// Medians over the rounds.
pub(crate) struct Point {
    pub(crate) per_second: u32,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

pub(crate) async fn sweep(options: &Options, mut add_note: impl FnMut(String)) -> [Curve; 2] {
    let mut curves = [System::Fermata, System::Etcd].map(|system| Curve {
        system,
        points: Vec::new(),
    });
    let mut remaining = vec![0, 1];
    for per_second in RATES {
        let load = Load::Open {
            per_second,
            duration: options.duration(),
        };
        let mut samples = [Vec::new(), Vec::new()];
        for round in 1..=options.rounds {
            for &index in &remaining {
                let system = curves[index].system;
                let sample = system.measure(load).await;
                let context = format!(
                    "Latency at {per_second}/s, round {round}, {}",
                    system.name()
                );
                eprintln!("{context}: {sample}");
                for note in &sample.notes {
                    add_note(format!("{context}: {note}"));
                }
                samples[index].push(sample);
            }
            remaining.reverse();
        }
        remaining.retain(|&index| {
            let [p50_ms, p99_ms] =
                [0, 1].map(|metric| Spread::of_metric(&samples[index], metric).median);
            let is_sustained = p50_ms <= SUSTAINED_P50_MS_MAX && p99_ms.is_finite();
            if is_sustained {
                curves[index].points.push(Point {
                    per_second,
                    p50_ms,
                    p99_ms,
                });
            }
            is_sustained
        });
    }
    curves
}
