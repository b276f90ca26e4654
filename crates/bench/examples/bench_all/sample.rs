//! The result of one measurement, and statistics over several.

use std::fmt;

#[derive(Clone, Debug, Default)]
pub(crate) struct Sample {
    /// One value for each metric of the row.
    pub(crate) values: Vec<f64>,
    /// Anything that casts doubt on the values, such as errors and elections.
    pub(crate) notes: Vec<String>,
}

impl Sample {
    pub(crate) fn of(values: &[f64]) -> Self {
        Self {
            values: values.to_vec(),
            notes: Vec::new(),
        }
    }

    pub(crate) fn note_errors(&mut self, count: u64, first: Option<&str>) {
        if let Some(first) = first {
            self.notes.push(format!("{count} errors, first: {first}"));
        }
    }

    pub(crate) fn note_election(&mut self, term_before: Option<u64>, term_after: Option<u64>) {
        if term_before != term_after {
            self.notes.push("an election took place".to_owned());
        }
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = self.values.iter().map(|value| format!("{value:.1}"));
        let parts: Vec<String> = values.chain(self.notes.iter().cloned()).collect();
        f.write_str(&parts.join("; "))
    }
}

/// The median and range of some values.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Spread {
    pub(crate) median: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

impl Spread {
    /// `values` must not be empty.
    pub(crate) fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let count = values.len();
        Self {
            median: values[(count - 1) / 2].midpoint(values[count / 2]),
            min: values[0],
            max: values[count - 1],
        }
    }

    pub(crate) fn of_metric(samples: &[Sample], metric: usize) -> Self {
        Self::of(samples.iter().map(|sample| sample.values[metric]))
    }
}
