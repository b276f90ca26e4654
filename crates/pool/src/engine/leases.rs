//! The replicated part of caller and worker leases (S41, S46).

use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::engine::definitions::check_revision;
use crate::model::command::Holder;
use crate::model::job::{JobNumber, ServerNumber, State};
use crate::model::outcome::{Outcome, Reason, Refusal};
use crate::model::time::Instant;
use crate::state::Pool;
use alloc::vec::Vec;

impl Pool {
    /// Keeps existing worker leases valid until `until` when the settings shorten them.
    pub(crate) fn preserve_granted_leases(&mut self, until: Instant) {
        let told = self.servers.iter();
        let told = told.filter(|(_, server)| server.incarnation.is_some());
        let told: Vec<ServerNumber> = told.map(|(number, _)| *number).collect();
        for number in told {
            self.servers.change(&number, |server| {
                server.told_until = server.told_until.max(until);
            });
        }
    }

    /// Records that a worker now uses the lease of this settings revision.
    pub(crate) fn acknowledge_settings(
        &mut self,
        worker: &Holder,
        settings_revision: u64,
    ) -> Result<Outcome, Refusal> {
        let number = self.check_incarnation(worker)?;
        check_revision(Some(settings_revision), self.header.settings_revision)?;
        self.change_server(number, |server| server.told_until = Instant::EPOCH);
        Ok(Outcome::Done)
    }

    /// Looks up an unfinished job that has a caller lease (S46).
    fn leased_job(&self, job: &str) -> Result<JobNumber, Refusal> {
        let number = self.number_of_job(job).ok_or(Refusal::UnknownJob)?;
        let job = self.jobs.get(&number).ok_or(Refusal::UnknownJob)?;
        match (&job.state, &job.lease) {
            (State::Ended(_), _) => Err(Refusal::Final),
            (_, None) => Err(Refusal::UnknownJob),
            (_, Some(_)) => Ok(number),
        }
    }

    pub(super) fn caller_seen(&mut self, job: &str) -> Result<PendingOutcome, Refusal> {
        let number = self.leased_job(job)?;
        self.renew_caller_lease(number);
        Ok(PendingOutcome::first(number))
    }

    /// Does nothing if the job has no caller lease (S41).
    pub(super) fn renew_caller_lease(&mut self, number: JobNumber) {
        let (now, takeovers) = (self.now(), self.header.takeovers);
        let is_leased = self.jobs.get(&number).is_some_and(|it| it.lease.is_some());
        if is_leased {
            self.jobs.change(&number, |job| {
                if let Some(lease) = &mut job.lease {
                    lease.seen_under = takeovers;
                    lease.heard_at = now;
                }
            });
        }
    }

    pub(super) fn lease_expired(
        &mut self,
        job: &str,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let number = self.leased_job(job)?;
        self.end(number, Err(Reason::LeaseExpired), "".into(), context);
        Ok(PendingOutcome::first(number))
    }
}
