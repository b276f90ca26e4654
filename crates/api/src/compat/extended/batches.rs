//! Batch launches and dry runs, with extended items.

use serde::{Deserialize, Serialize};

use super::{ExtendedJob, ExtendedLaunch, ExtendedWhy};
use crate::decode::decode;
use crate::jobs::decode_batch;
use crate::problem::{Problem, ProblemDetails};

/// Like [`crate::jobs::Launches`]: the parsed body of `POST /v1/jobs`.
#[derive(Clone, Debug, PartialEq)]
pub enum ExtendedLaunches<'a> {
    /// One job.
    One(Box<ExtendedLaunch>),
    /// Several jobs, launched in list order.
    Batch(Vec<ExtendedBatchItem<'a>>),
}

/// One parsed item of a batch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ExtendedBatchItem<'a> {
    /// The item's JSON text.
    pub json: &'a str,
    /// The request, or a parse error with a path such as `jobs[3].tenant`.
    pub request: Result<ExtendedLaunch, Problem>,
}

impl<'a> ExtendedLaunches<'a> {
    /// Parses the body.
    ///
    /// # Errors
    /// See [`crate::jobs::Launches::decode`].
    pub fn decode(body: &'a [u8]) -> Result<Self, Problem> {
        let item = |json, request: Result<ExtendedLaunch, ProblemDetails>| ExtendedBatchItem {
            json,
            request: request.map_err(Into::into),
        };
        match decode_batch(body, item)? {
            Some(items) => Ok(Self::Batch(items)),
            None => decode(body).map(|launch| Self::One(Box::new(launch))),
        }
    }
}

/// The request body of a batch launch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ExtendedBatch {
    /// The jobs, at most [`crate::bounds::BATCH_JOBS_MAX`].
    pub jobs: Vec<ExtendedLaunch>,
}

impl FromIterator<ExtendedLaunch> for ExtendedBatch {
    fn from_iter<I: IntoIterator<Item = ExtendedLaunch>>(jobs: I) -> Self {
        let jobs = jobs.into_iter().collect();
        Self { jobs }
    }
}

/// Like [`crate::jobs::BatchAnswer`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedBatchAnswer {
    /// One result per job, in request order.
    pub results: Vec<ExtendedLaunchResult>,
}

/// The result of one batch item. Exactly one of `job` and `problem` is set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedLaunchResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The job, if it was launched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<ExtendedJob>>,
    /// The error, if the launch was rejected or the job was aborted immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

impl From<Result<ExtendedJob, Problem>> for ExtendedLaunchResult {
    fn from(result: Result<ExtendedJob, Problem>) -> Self {
        let (status, job, problem) = split(201, result);
        Self {
            status,
            job,
            problem,
        }
    }
}

impl FromIterator<Result<ExtendedJob, Problem>> for ExtendedBatchAnswer {
    fn from_iter<I: IntoIterator<Item = Result<ExtendedJob, Problem>>>(items: I) -> Self {
        let results = items.into_iter().map(Into::into).collect();
        Self { results }
    }
}

/// Like [`crate::why::DryRunAnswer`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedDryRunAnswer {
    /// One result per job, in request order.
    pub results: Vec<ExtendedDryRunResult>,
}

/// The prediction for one batch item. Exactly one of `why` and `problem` is set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ExtendedDryRunResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The predicted outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Box<ExtendedWhy>>,
    /// The error that the launch would return.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

impl FromIterator<Result<ExtendedWhy, Problem>> for ExtendedDryRunAnswer {
    fn from_iter<I: IntoIterator<Item = Result<ExtendedWhy, Problem>>>(items: I) -> Self {
        let results = items.into_iter().map(|item| {
            let (status, why, problem) = split(200, item);
            ExtendedDryRunResult {
                status,
                why,
                problem,
            }
        });
        Self {
            results: results.collect(),
        }
    }
}

fn split<T>(
    success: u16,
    result: Result<T, Problem>,
) -> (u16, Option<Box<T>>, Option<Box<Problem>>) {
    match result {
        Ok(value) => (success, Some(Box::new(value)), None),
        Err(problem) => (problem.code.status(), None, Some(Box::new(problem))),
    }
}
