//! Picks the server for a job (S18).
//!
//! A retry's preference for another server changes which one it gets, never whether it gets one.

use crate::model::definitions::Algo;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ServerNumber;
use crate::parts::fleet::Request;
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;

impl<'a> Gates<'a> {
    /// Picks a server with enough capacity, using the job's algorithm (S18).
    pub(crate) fn pick(self, interned: &InternedSpec, place: u64) -> Option<ServerNumber> {
        self.fleet
            .capacity()
            .pick(&self.server_request(interned, place))
    }

    /// Prefers a server on which the job has not failed. With `None`, the usual pick stands (S76).
    pub(crate) fn server_for_retry(self, job: &Applicant, place: u64) -> Option<ServerNumber> {
        let failed_on = &self.jobs.past_attempts_of(job.number())?.failed_on;
        let request = self.server_request(&job.interned, place);
        // Readmit the servers one at a time, starting with the oldest failure.
        let mut avoided = (0..failed_on.len()).map(|from| &failed_on[from..]);
        avoided.find_map(|avoided| self.fleet.capacity().pick_except(&request, avoided))
    }

    fn server_request(self, interned: &'a InternedSpec, place: u64) -> Request<'a> {
        Request {
            targets: self.fleet.targets_of(interned),
            weight: interned.rules.weight,
            algo: interned.spec.algo,
            last_pick: self.last_pick(interned),
            place,
        }
    }

    fn last_pick(self, interned: &InternedSpec) -> Option<&'a str> {
        if interned.spec.algo != Algo::RoundRobin {
            return None;
        }
        match &interned.spec.event {
            Some(event) => self
                .definitions
                .event(event)
                .and_then(|event| event.last_pick.as_deref()),
            None => self.header.last_pick.as_deref(),
        }
    }
}
