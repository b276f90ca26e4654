//! What a job's quota accepts as a cost, so that the leader can fit an estimate before it proposes it.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::named_quota::Quota;
use crate::model::outcome::Refusal;
use crate::model::submission::Submission;
use crate::parts::gates::Applicant;

/// The limits on the cost of one job.
#[derive(Clone, Debug, Default)]
pub struct CostLimits<'a> {
    /// Its quota and that quota's ancestors. Empty if it has none.
    pub quotas: Vec<&'a Quota>,
    /// The rates that it must pass in them, under its tenant's plans.
    pub rates: Vec<CostLimit>,
}

/// One rate of a job's quota or of an ancestor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CostLimit {
    /// The window's ID, or `None` if the rate is a tenant's.
    pub shared_window: Option<String>,
    /// What it counts.
    pub unit: Box<str>,
    /// The most that it ever holds, with credits and an override that raises it.
    pub capacity: u64,
    /// The part of that which the job must leave unused (S85).
    pub reserve: u64,
    /// Whether it has a calendar period.
    pub is_budget: bool,
    /// Whether it is shorter than a day.
    pub is_short: bool,
}

impl CostLimit {
    /// The highest cost that the rate accepts (S81).
    #[must_use]
    pub fn cost_max(&self) -> u64 {
        self.capacity - self.reserve
    }
}

impl ClusterState {
    /// The limits on the cost of the job that a submission would create.
    ///
    /// # Errors
    /// Its event, workflow or quota does not exist.
    pub fn cost_limits_of_submission(
        &self,
        submission: &Submission<'_>,
    ) -> Result<CostLimits<'_>, Refusal> {
        let resolver = self.resolver();
        let definition = resolver.definition_of(submission.request, None)?;
        let resolved = resolver.resolve_unchecked(submission, &definition, None)?;
        Ok(self.cost_limits(&resolver.applicant_for(submission, &resolved)))
    }

    /// The limits on the cost of a job, or `None` if it is unknown or has ended.
    #[must_use]
    pub fn cost_limits_of_job(&self, job: &str) -> Option<CostLimits<'_>> {
        let job = self.gates().applicant(self.jobs.number_of_job(job)?)?;
        Some(self.cost_limits(&job))
    }

    fn cost_limits(&self, job: &Applicant) -> CostLimits<'_> {
        let gates = self.gates();
        let rates = gates.needs_of(job).map(|need| {
            let (rate, raised) = (need.rate.settings(), gates.raising_override(&need));
            CostLimit {
                shared_window: (!need.is_tenants()).then(|| need.id().into_owned()),
                unit: need.rate.unit.clone(),
                capacity: rate.under(raised).capacity(),
                reserve: need.reserve(raised),
                is_budget: need.is_budget(),
                is_short: rate.is_short(),
            }
        });
        let quota = job.quota.iter();
        CostLimits {
            quotas: Vec::from_iter(quota.flat_map(|it| self.quota_lineage(&it.quota.name))),
            rates: rates.collect(),
        }
    }
}
