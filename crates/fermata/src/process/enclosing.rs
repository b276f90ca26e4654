//! Tells a command which permits and job it runs under, so that it borrows their slots and has their tenant (S142, S196, S224).
//!
//! `fermata exec` and `fermata worker` each pass the whole list. `FERMATA_PERMIT` is not enough: the
//! innermost permit may be of another cluster or owner, and says nothing of tenants further out.

use fermata_api::jobs::{Job, Launch};
use fermata_api::servers::JobOffer;
use fermata_client::AcquireError;
use fermata_ids as ids;
use serde::{Deserialize, Serialize};

pub(crate) const ENCLOSING_VARIABLE: &str = "FERMATA_ENCLOSING";

/// The enclosing permits and job, innermost first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Enclosing(Vec<Level>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Level {
    /// Empty if it has none.
    quota: String,
    tenant: Option<String>,
    /// Its id, if it may lend.
    lender: Option<String>,
    /// The running attempt of a worker's job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    attempt: Option<u32>,
}

impl Enclosing {
    pub(crate) fn from_environment() -> Self {
        let text = std::env::var(ENCLOSING_VARIABLE).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    /// Keeps only the tenants. The outer slots are in use, so no command further in borrows them.
    pub(crate) fn stop_lending(&mut self) {
        for level in &mut self.0 {
            level.lender = None;
        }
    }

    /// The tenant of work in this quota that names none: that of the quota's innermost level, or else of the
    /// worker's job. A permit's tenant comes last, because it may have a meaning only in its own quota (S224).
    pub(crate) fn tenant(&self, quota: Option<&str>) -> Option<String> {
        let levels = || self.0.iter();
        let level = levels().find(|level| Some(&*level.quota) == quota);
        let level =
            level.or_else(|| levels().find(|it| it.attempt.is_some() && it.tenant.is_some()));
        level
            .or_else(|| levels().find(|it| it.tenant.is_some()))?
            .tenant
            .clone()
    }

    /// Gives a submission the enclosing tenant, unless it names one or none.
    pub(crate) fn pass_tenant_to(&self, request: &mut Launch) {
        if request.tenant.is_none() && !request.no_tenant {
            request.tenant = self.tenant(request.quota.as_deref());
            request.tenant_inherited = request.tenant.is_some();
        }
    }

    /// The id of each lender, with its attempt if it is a worker's job.
    pub(crate) fn lenders(&self) -> impl Iterator<Item = (&str, Option<u32>)> {
        let levels = self.0.iter();
        levels.filter_map(|level| Some((level.lender.as_deref()?, level.attempt)))
    }

    /// The value of the variable for a command that runs under `permit`.
    pub(crate) fn with(&self, permit: Option<&Job>) -> Option<String> {
        let own = permit.map(|job| Level {
            quota: job.quota.clone().unwrap_or_default(),
            tenant: job.tenant.clone(),
            lender: Some(job.id.clone()),
            attempt: None,
        });
        let levels = Vec::from_iter(own.iter().chain(&self.0));
        if levels.is_empty() {
            return None;
        }
        serde_json::to_string(&levels).ok()
    }

    /// The value of the variable for a worker's job. Whatever encloses the worker does not wait for the job.
    pub(crate) fn of_job(offer: &JobOffer) -> Option<String> {
        let quota = ids::split(&offer.pool).filter(|(prefix, _)| *prefix == ids::CAPACITY);
        let level = Level {
            quota: quota.map_or("", |(_, name)| name).to_owned(),
            tenant: offer.tenant.clone(),
            lender: Some(offer.job.clone()),
            attempt: Some(offer.attempt),
        };
        serde_json::to_string(&[level]).ok()
    }
}

/// Whether the cluster rejects the lender.
pub(crate) fn rejects_lender(error: &AcquireError) -> bool {
    let AcquireError::Refused(problem) = error else {
        return false;
    };
    problem.field.as_deref() == Some("borrows")
}
