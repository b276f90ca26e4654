//! Applies a batch of takes with the steps of a single one, and gives it one receipt (S167).

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::receipts::KeyedUse;
use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::context::ApplyContext;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::batch::TakeBatch;
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::receipt::Grants;

impl ClusterState {
    /// An error concerns every take.
    pub(crate) fn take_batch(
        &mut self,
        batch: &TakeBatch,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<Vec<Outcome>, Refusal> {
        batch.check().map_err(Refusal::Invalid)?;
        let mut shared = batch.shared.clone();
        shared.id = shared
            .id
            .map(|id| self.authorizer().rescoped_id(&id, attributes).unwrap_or(id));
        let restricted = self.authorize_batch(&shared, find_attribute!(attributes, Key))?;
        let keyed = KeyedUse::of_batch(batch, self.resolver().owner_of_sender(attributes));
        let keyed = keyed.required().ok_or(Refusal::IdConflict)?;
        if self.repeat_of(&keyed)?.is_some() {
            return Ok(self.repeated_outcomes(batch, &keyed));
        }
        if let Some(id) = &shared.id
            && self.jobs.holder_of_id(id, &self.header).is_some()
        {
            return Err(Refusal::IdConflict);
        }

        let mut job = self.quota_view().describe_use(&shared)?;
        let mut take = |state: &mut ClusterState,
                        tenant: Option<&Arc<str>>,
                        amounts,
                        context: &mut ApplyContext| {
            state
                .authorizer()
                .authorize_use(&shared, tenant.map(|name| &**name), restricted)?;
            state.gates().reuse_applicant(&mut job, tenant, amounts);
            job.options().check().map_err(Refusal::Invalid)?;
            state.admit_use(&job, false, context)?;
            state.grant_use(&job, false, context);
            Ok(())
        };
        let outcomes = self.with_deferred_totals(|state| {
            Vec::from_iter(batch.iter().map(|(tenant, amounts)| {
                let result = take(state, tenant, amounts, context);
                state.schedule(context);
                result.map_or_else(Outcome::Refused, |()| Outcome::Done)
            }))
        });

        let granted = outcomes
            .iter()
            .filter(|outcome| matches!(outcome, Outcome::Done))
            .count();
        if granted > 0 {
            let grants = (granted < outcomes.len()).then(|| Grants::of(&outcomes));
            self.store_receipt(&keyed, granted as u32, grants, context);
        }
        Ok(outcomes)
    }

    /// Authorizes all takes at once, or returns a key with restrictions, which may allow only some.
    fn authorize_batch<'a>(
        &self,
        shared: &QuotaUse,
        key: Option<&'a Arc<str>>,
    ) -> Result<Option<&'a Arc<str>>, Refusal> {
        let stored = key.and_then(|id| self.access.key(id));
        if stored.is_some_and(|stored| self.access.restrictions(&stored.key).is_some()) {
            return Ok(key);
        }
        self.authorizer()
            .authorize_use(shared, None, key)
            .map(|_| None)
    }

    /// A receipt does not say why a take failed, so it counts as denied unless it is invalid now.
    fn repeated_outcomes(&self, batch: &TakeBatch, keyed: &KeyedUse) -> Vec<Outcome> {
        let grants = self.receipts.grants(keyed.key);
        let outcomes = (0..batch.iter().count()).map(|position| {
            if grants.is_none_or(|grants| grants.contains(position)) {
                return Outcome::Done;
            }
            let invalid = batch.take(position).and_then(|take| {
                self.quota_view()
                    .applicant_of_use(&take)
                    .and_then(|job| self.quota_view().check_window_room(&job))
                    .err()
            });
            Outcome::Refused(invalid.unwrap_or(Refusal::RateLimited))
        });
        outcomes.collect()
    }
}
