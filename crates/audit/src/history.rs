//! The records of one run, indexed by subject.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::BufRead;

use thiserror::Error;

use crate::rate_model::{Operation, Ration};
use crate::record::{
    Begin, Disturbed, End, Ended, Expectation, JobRequest, Lost, LostReason, Record, Windows,
};

/// Why a history could not be read.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// Reading failed.
    #[error("line {line}: {source}")]
    Read {
        /// The line number, from 1.
        line: u64,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A line is not a valid record.
    #[error("line {line} is not a valid record: {source}")]
    Malformed {
        /// The line number, from 1.
        line: u64,
        /// The underlying error.
        source: serde_json::Error,
    },
    /// A line contradicts itself or an earlier one.
    #[error("line {line}: {source}")]
    Contradiction {
        /// The line number, from 1.
        line: u64,
        /// The contradiction.
        source: Contradiction,
    },
}

/// Why a record was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Contradiction {
    /// A window has zero length.
    #[error("a window must be at least 1 second long")]
    NoLength,
    /// The boundaries are too few or not increasing.
    #[error("expected at least two increasing boundaries")]
    NoBoundaries,
    /// A pool has two different expectations.
    #[error("the pool already has a different expectation")]
    OtherExpectation,
}

/// One attempt of one job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attempt {
    pub(crate) job: String,
    pub(crate) number: u32,
}

/// The begin record of an execution, and its end record if there is one.
#[derive(Clone, Debug)]
pub(crate) struct Execution {
    pub(crate) begin: Begin,
    pub(crate) end: Option<End>,
}

/// The records of one run.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) expectations: BTreeMap<String, Expectation>,
    pub(crate) submissions: BTreeMap<String, JobRequest>,
    pub(crate) executions: BTreeMap<Attempt, Vec<Execution>>,
    /// End records without a matching begin record.
    pub(crate) unmatched_ends: Vec<End>,
    lost: BTreeMap<Attempt, Lost>,
    pub(crate) ended: BTreeMap<String, Ended>,
    /// The kill time, if any, by worker and incarnation.
    pub(crate) disturbed: BTreeMap<(String, u64), Option<i64>>,
    pub(crate) rate_pools: BTreeMap<String, Ration>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) torn_lines: u64,
}

impl History {
    /// Adds the records of one file. Files may be added in any order, but an execution's end record
    /// must follow its begin record in the same file.
    ///
    /// A last line without a newline was truncated when its writer was killed. It is counted and
    /// skipped.
    ///
    /// # Errors
    /// The file is unreadable or a line is invalid. The earlier lines are still added.
    pub fn read(&mut self, mut file: impl BufRead) -> Result<(), HistoryError> {
        let mut text = String::new();
        for line in 1.. {
            text.clear();
            let length = file
                .read_line(&mut text)
                .map_err(|source| HistoryError::Read { line, source })?;
            if length == 0 {
                break;
            }
            if !text.ends_with('\n') {
                self.torn_lines += 1;
                break;
            }
            let record = serde_json::from_str(&text)
                .map_err(|source| HistoryError::Malformed { line, source })?;
            self.add(record)
                .map_err(|source| HistoryError::Contradiction { line, source })?;
        }
        Ok(())
    }

    /// Adds one record.
    ///
    /// # Errors
    /// The record has invalid windows, or conflicts with the pool's earlier expectation.
    pub fn add(&mut self, record: Record) -> Result<(), Contradiction> {
        match record {
            Record::Expect(expectation) => return self.expect(expectation),
            Record::Launch(request) => self.submit(request),
            Record::Begin(begin) => {
                let attempt = Attempt {
                    job: begin.job.clone(),
                    number: begin.attempt,
                };
                let execution = Execution { begin, end: None };
                self.executions.entry(attempt).or_default().push(execution);
            }
            Record::End(end) => self.end(end),
            Record::Lost(lost) => {
                let attempt = Attempt {
                    job: lost.job.clone(),
                    number: lost.attempt,
                };
                self.lost.insert(attempt, lost);
            }
            Record::Ended(ended) => {
                self.ended.insert(ended.job.clone(), ended);
            }
            Record::Ration(rate_pool) => {
                self.rate_pools.insert(rate_pool.pool.clone(), rate_pool);
            }
            Record::Operation(operation) => self.operations.push(operation),
            Record::Disturbed(Disturbed {
                worker,
                incarnation,
                killed_us,
            }) => {
                let known = self.disturbed.entry((worker, incarnation)).or_default();
                *known = known.or(killed_us);
            }
        }
        Ok(())
    }

    /// The committed end of an attempt whose executor reported no result.
    pub(crate) fn lost(&self, attempt: &Attempt) -> Option<&Lost> {
        let has_ended = || {
            let executions = self.executions.get(attempt);
            let mut executions = executions.into_iter().flatten();
            executions.any(|execution| execution.end.is_some())
        };
        let lost = self.lost.get(attempt)?;
        (lost.reason != LostReason::Stopped || !has_ended()).then_some(lost)
    }

    /// The number of attempts that ended without a report from their executor.
    pub(crate) fn lost_count(&self) -> u64 {
        let lost = self.lost.keys().filter(|it| self.lost(it).is_some());
        lost.count() as u64
    }

    fn expect(&mut self, expectation: Expectation) -> Result<(), Contradiction> {
        match expectation.rate.as_ref().map(|rate| &rate.windows) {
            Some(Windows::UtcS(0)) => return Err(Contradiction::NoLength),
            Some(Windows::BoundariesUs(instants))
                if instants.len() < 2 || !instants.is_sorted_by(|one, next| one < next) =>
            {
                return Err(Contradiction::NoBoundaries);
            }
            _ => {}
        }
        match self.expectations.entry(expectation.pool.clone()) {
            Entry::Vacant(place) => {
                place.insert(expectation);
            }
            Entry::Occupied(known) if *known.get() == expectation => {}
            Entry::Occupied(_) => return Err(Contradiction::OtherExpectation),
        }
        Ok(())
    }

    /// A retried submission may be recorded twice. The first record with a response is kept.
    fn submit(&mut self, request: JobRequest) {
        let known = self.submissions.get(&request.job);
        if known.is_none_or(|known| known.answered_us.is_none()) {
            self.submissions.insert(request.job.clone(), request);
        }
    }

    fn end(&mut self, end: End) {
        let attempt = Attempt {
            job: end.job.clone(),
            number: end.attempt,
        };
        let begun = self.executions.get_mut(&attempt).and_then(|executions| {
            executions.iter_mut().find(|execution| {
                execution.end.is_none()
                    && execution.begin.worker == end.worker
                    && execution.begin.incarnation == end.incarnation
            })
        });
        match begun {
            Some(execution) => execution.end = Some(end),
            None => self.unmatched_ends.push(end),
        }
    }
}
