//! The receipts of takes and charges that did not wait (S119).

use super::commands::Response;
use super::history::Model;
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::JobStatus;
use fermata_pool::time::Instant;

#[derive(Clone, Debug)]
pub(crate) struct Receipt {
    /// Without its timeout.
    pub(crate) request: QuotaUse,
    pub(crate) at: Instant,
}

impl Model {
    pub(crate) fn receipt(&self, id: &str) -> Option<&Receipt> {
        self.receipts
            .iter()
            .find(|receipt| receipt.request.id.as_deref() == Some(id))
    }

    pub(crate) fn evict_receipts(&mut self) {
        let (retention_s, most, now) = (
            self.settings().retention_s,
            self.settings().finished_max,
            self.now(),
        );
        self.receipts
            .retain(|receipt| receipt.at.plus_s(retention_s.into()) > now);
        while self.receipts.len() > most as usize {
            let quotas = || self.receipts.iter().map(|receipt| &receipt.request.quota);
            let count = |quota| quotas().filter(|other| *other == quota).count();
            let largest = quotas().map(count).max();
            let victim = quotas().position(|quota| Some(count(quota)) == largest);
            let Some(victim) = victim.filter(|at| self.receipts[*at].at.plus_s(60) <= now) else {
                break;
            };
            self.receipts.remove(victim);
        }
    }
}

/// The response to a take or charge that left no job.
pub(crate) fn response(request: &QuotaUse, repeated: bool) -> Response {
    let status = JobStatus::Complete { code: 0 };
    request
        .id
        .clone()
        .map_or(Response::Done, |job| Response::Job {
            job,
            status,
            repeated,
        })
}
