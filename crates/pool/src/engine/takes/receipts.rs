//! Recognizes the repeat of a take or charge that did not wait (S119).

use crate::collections::digest::hash_of;
use crate::engine::ClusterState;
use crate::engine::access::derived_ids::shared_form;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::batch::TakeBatch;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{JobOutcome, JobStatus, Move, Outcome, Refusal};
use crate::model::receipt::{Grants, IdKind, Receipt, ReceiptKey};
use crate::model::submission::Submission;
use crate::model::time::Instant;
use alloc::sync::Arc;

/// A take or charge with an id, as its receipt identifies it.
pub(super) struct KeyedUse {
    id: Arc<str>,
    count: Option<u32>,
    pub(super) key: ReceiptKey,
    quota: u64,
    fingerprint: u32,
    kind: IdKind,
}

impl KeyedUse {
    fn new(request: &QuotaUse, count: Option<u32>, owner: Option<&str>) -> Option<Self> {
        // A repeat may change the timeout.
        let QuotaUse {
            quota,
            id,
            costs,
            tenant,
            priority,
            is_charge,
            timeout_s: _,
        } = request;
        let id = id.as_deref()?;
        Some(Self {
            id: id.into(),
            quota: hash_of(quota),
            count,
            key: ReceiptKey::new(shared_form(id), owner),
            fingerprint: hash_of(&(quota, costs, tenant, priority, is_charge, count)) as u32,
            kind: IdKind::Ordinary,
        })
    }

    pub(super) fn of_single(
        request: &QuotaUse,
        attributes: &[Attribute],
        owner: Option<&str>,
    ) -> Option<Self> {
        let mut keyed = Self::new(request, find_attribute!(attributes, Takes).copied(), owner)?;
        if request.is_charge && attributes.contains(&Attribute::ChosenId) {
            keyed.kind = IdKind::Chosen;
        }
        Some(keyed)
    }

    pub(super) fn of_batch(batch: &TakeBatch, owner: Option<&str>) -> Option<Self> {
        let mut keyed = Self::new(&batch.shared, None, owner)?;
        keyed.fingerprint = hash_of(&(keyed.fingerprint, batch.lists())) as u32;
        Some(keyed)
    }

    /// The same outcome as that of a take which is stored as a job.
    fn outcome(&self, granted: u32, repeated: bool) -> Outcome {
        if self.count == Some(granted) {
            return Outcome::Done;
        }
        Outcome::Job(JobOutcome {
            job: Arc::clone(&self.id),
            status: JobStatus::Complete { code: 0 },
            repeated,
        })
    }
}

impl ClusterState {
    /// How many takes the request with this id was granted without waiting, if that is still known.
    /// `sender` has the request's [`Attribute::Key`], if any (S114, S119).
    #[must_use]
    pub fn takes_granted(&self, id: &str, sender: &[Attribute]) -> Option<u32> {
        let of_job = || self.granted(self.jobs.holder_of_id(id, &self.header)?);
        self.receipt_of(id, sender)
            .map(|(receipt, _)| receipt.granted)
            .or_else(of_job)
    }

    pub(crate) fn receipt_of(&self, id: &str, sender: &[Attribute]) -> Option<(&Receipt, IdKind)> {
        let key = || ReceiptKey::new(shared_form(id), self.resolver().owner_of_sender(sender));
        (self.receipts.bytes() > 0).then(|| self.receipts.find(key()))?
    }

    /// Rejects a submission whose id a take or charge has used.
    pub(crate) fn check_no_receipt(
        &self,
        submission: &Submission<'_>,
        at: Instant,
    ) -> Result<(), Refusal> {
        let retention_s = self.header.settings.retention_s;
        match self.receipt_of(&submission.request.id, submission.attributes) {
            Some((receipt, kind)) if at < receipt.expires_at(kind, retention_s) => {
                Err(Refusal::IdConflict)
            }
            _ => Ok(()),
        }
    }

    /// The outcome of the request that this one repeats, if that left a receipt.
    pub(super) fn repeat_of(&self, keyed: &KeyedUse) -> Result<Option<Outcome>, Refusal> {
        match self.receipts.find(keyed.key).map(|(receipt, _)| receipt) {
            Some(receipt) if receipt.fingerprint != keyed.fingerprint => Err(Refusal::IdConflict),
            found => Ok(found.map(|receipt| keyed.outcome(receipt.granted, true))),
        }
    }

    pub(super) fn store_receipt(
        &mut self,
        keyed: &KeyedUse,
        granted: u32,
        grants: Option<Grants>,
        context: &mut ApplyContext,
    ) -> Outcome {
        self.receipts.insert(
            Receipt {
                key: keyed.key,
                fingerprint: keyed.fingerprint,
                granted,
                quota: keyed.quota,
                at: self.header.now(),
            },
            keyed.kind,
            grants,
        );
        context.moves.push(Move {
            job: Arc::clone(&keyed.id),
            status: JobStatus::Complete { code: 0 },
            left: None,
        });
        keyed.outcome(granted, false)
    }
}
