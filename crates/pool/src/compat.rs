//! Released methods whose signatures have no room for attributes or filters.

use crate::engine::Pool;
use crate::explain::batch_dry_run::{Rehearsal, RehearsalError};
use crate::explain::report::Why;
use crate::model::access::ApiKey;
use crate::model::attribute::Attribute;
use crate::model::command::Launch;
use crate::model::job::JobNumber;
use crate::model::legacy::commands::launch_attributes;
use crate::model::limits::InvalidField;
use crate::model::outcome::Refusal;
use crate::model::quota::LaunchOptions;
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};
use crate::query::{JobFilter, JobRate, JobSelector, JobsPage};
use alloc::vec::Vec;

fn attributes_of(options: &LaunchOptions) -> Vec<Attribute> {
    launch_attributes(options.clone(), None, None)
}

fn selector_of(filter: &JobFilter) -> JobSelector {
    JobSelector {
        state: filter.state,
        pool: filter.pool.clone(),
        event: filter.event.clone(),
        server: filter.server.clone(),
        ..JobSelector::default()
    }
}

impl Pool {
    /// [`Pool::select_jobs`] for a [`JobFilter`].
    #[must_use]
    pub fn jobs(
        &self,
        filter: &JobFilter,
        after: Option<JobNumber>,
        jobs_max: usize,
        rows_max: usize,
    ) -> JobsPage<'_> {
        self.select_jobs(&selector_of(filter), after, jobs_max, rows_max)
    }

    /// [`Pool::select_jobs_before`] for a [`JobFilter`].
    #[must_use]
    pub fn jobs_before(
        &self,
        filter: &JobFilter,
        before: Option<JobNumber>,
        jobs_max: usize,
        rows_max: usize,
    ) -> JobsPage<'_> {
        self.select_jobs_before(&selector_of(filter), before, jobs_max, rows_max)
    }

    /// [`Pool::dry_run`] for a launch without attributes.
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn would(
        &self,
        launch: &Launch,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'_>, Refusal> {
        self.would_with(launch, &LaunchOptions::NONE, at, calendar)
    }

    /// [`Pool::dry_run`] for a launch with options.
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn would_with(
        &self,
        launch: &Launch,
        options: &LaunchOptions,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Result<Why<'_>, Refusal> {
        let attributes = attributes_of(options);
        self.dry_run(&Submission::new(launch, &attributes), at, calendar)
    }

    /// [`Pool::dry_run_batch`] for launches without attributes.
    ///
    /// # Errors
    /// The batch involves too many jobs and servers.
    pub fn rehearse<'a>(
        &self,
        launches: &[&Launch],
        at: Instant,
        calendar: Calendar<'a>,
    ) -> Result<Rehearsal<'a>, RehearsalError> {
        let batch = Vec::from_iter(launches.iter().map(|it| Submission::new(it, &[])));
        self.dry_run_batch(&batch, at, calendar)
    }

    /// [`Pool::dry_run_batch`] for launches with options.
    ///
    /// # Errors
    /// The batch involves too many jobs and servers.
    pub fn rehearse_with<'a>(
        &self,
        launches: &[(&Launch, &LaunchOptions)],
        at: Instant,
        calendar: Calendar<'a>,
    ) -> Result<Rehearsal<'a>, RehearsalError> {
        let lists = Vec::from_iter(launches.iter().map(|(_, options)| attributes_of(options)));
        let batch = launches.iter().zip(&lists);
        let batch = Vec::from_iter(batch.map(|((launch, _), list)| Submission::new(launch, list)));
        self.dry_run_batch(&batch, at, calendar)
    }

    /// [`Pool::authorize_submissions`] for launches with options.
    ///
    /// # Errors
    /// The position and field of the first launch that the key may not make.
    pub fn authorize_launches(
        &self,
        key: &ApiKey,
        launches: &[(usize, &Launch, &LaunchOptions)],
    ) -> Result<(), (usize, InvalidField)> {
        let lists = Vec::from_iter(launches.iter().map(|(.., options)| attributes_of(options)));
        let batch = launches.iter().zip(&lists);
        let batch = batch.map(|((at, launch, _), list)| (*at, Submission::new(launch, list)));
        self.authorize_submissions(key, &Vec::from_iter(batch))
    }

    /// [`Pool::submission_rates`] for a launch with options.
    #[must_use]
    pub fn launch_rates(
        &self,
        launch: &Launch,
        options: &LaunchOptions,
        at: Instant,
    ) -> Vec<JobRate> {
        self.submission_rates(&Submission::new(launch, &attributes_of(options)), at)
    }

    /// [`Pool::conflicts_with_job`] for a launch without attributes.
    #[must_use]
    pub fn is_id_conflict(&self, launch: &Launch) -> bool {
        self.jobs
            .conflicts_with_job(&Submission::new(launch, &[]), &self.header)
    }
}

impl Rehearsal<'_> {
    /// [`Rehearsal::predict`] for a launch without attributes.
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn would(&self, launch: &Launch) -> Result<Why<'_>, Refusal> {
        self.would_with(launch, &LaunchOptions::NONE)
    }

    /// [`Rehearsal::predict`] for a launch with options.
    ///
    /// # Errors
    /// Returns the rejection that the launch would get.
    pub fn would_with(&self, launch: &Launch, options: &LaunchOptions) -> Result<Why<'_>, Refusal> {
        self.predict(&Submission::new(launch, &attributes_of(options)))
    }

    /// [`Rehearsal::submit`] for a launch without attributes.
    pub fn launch(&mut self, launch: &Launch) {
        self.launch_with(launch, &LaunchOptions::NONE);
    }

    /// [`Rehearsal::submit`] for a launch with options.
    pub fn launch_with(&mut self, launch: &Launch, options: &LaunchOptions) {
        self.submit(&Submission::new(launch, &attributes_of(options)));
    }
}
