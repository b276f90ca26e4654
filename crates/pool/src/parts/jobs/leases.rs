//! The stored part of a caller's lease. Most renewals stay in the leader's memory (S41, S46).

use crate::collections::violations::Required;
use crate::model::job::{JobNumber, State};
use crate::model::outcome::Refusal;
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::schema::header::Header;
use alloc::vec::Vec;

impl Jobs {
    /// Looks up an unfinished job that has a caller lease (S46).
    pub(crate) fn leased_job(&self, job: &str) -> Result<JobNumber, Refusal> {
        let number = self.number_of_job(job).ok_or(Refusal::UnknownJob)?;
        let job = self.get(number).ok_or(Refusal::UnknownJob)?;
        match (&job.state, &job.lease) {
            (State::Ended(_), _) => Err(Refusal::Final),
            (_, None) => Err(Refusal::UnknownJob),
            (_, Some(_)) => Ok(number),
        }
    }

    /// Records that the leader has heard from the job's caller, if the job has a lease (S41).
    pub(crate) fn renew_caller_lease(&mut self, number: JobNumber, header: &Header) {
        let (now, takeovers) = (header.now(), header.takeovers);
        let is_leased = self.get(number).is_some_and(|it| it.lease.is_some());
        if is_leased {
            self.tables.jobs.change(&number, |job| {
                if let Some(lease) = &mut job.lease {
                    lease.seen_under = takeovers;
                    lease.heard_at = now;
                }
            });
        }
    }

    /// Restarts the leases of the callers that the leader with this takeover number has seen.
    pub(crate) fn restart_leases(&mut self, takeover: u64, now: Instant) {
        for number in Vec::from_iter(self.states.leased()) {
            let lease = self
                .get(number)
                .and_then(|job| job.lease.as_deref())
                .required();
            if lease.is_some_and(|lease| lease.seen_under == takeover) {
                self.tables.jobs.change(&number, |job| {
                    if let Some(lease) = &mut job.lease {
                        lease.heard_at = now;
                    }
                });
            }
        }
    }
}
