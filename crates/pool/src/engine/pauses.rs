//! Pauses and resumes a quota, tenant, event or pool (S183). Only a change is audited.

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::quotas::LimitChange;
use crate::model::audit::ACTOR_BYTES_MAX;
use crate::model::command::Command;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::pause::{Pause, check_pause, check_pause_scope};
use crate::model::validation::truncate;
use crate::parts::windows::OverriddenLimit;

impl ClusterState {
    pub(super) fn start_pause(
        &mut self,
        id: &str,
        for_s: Option<u64>,
        note: &str,
        actor: &str,
        index: u64,
    ) -> Result<Outcome, Refusal> {
        check_pause(id, for_s, note).map_err(Refusal::Invalid)?;
        self.windows.check_pause_room(id)?;
        let old = self.gates().named_pause(id, self.now());
        let requested = Pause {
            since: self.now(),
            until: for_s.map(|for_s| self.now().plus_s(for_s)),
            note: note.into(),
            author: truncate(actor, ACTOR_BYTES_MAX).into(),
        };
        let new = requested.on_top_of(old);
        if old != Some(&new) {
            let draft = self.auditor().draft_pause_record(id, old, Some(&new));
            self.scopes().set_pause(id, new);
            self.access
                .store_audit_record(actor, draft, None, index, &mut self.header);
        }
        Ok(Outcome::Done)
    }

    /// Ends everything that stops this ID altogether: its pause, its backoff and an override of 0 jobs.
    pub(super) fn resume(&mut self, id: &str, actor: &str, index: u64) -> Result<Outcome, Refusal> {
        check_pause_scope(id).map_err(Refusal::Invalid)?;
        let (now, limit) = (self.now(), OverriddenLimit::Max);
        let max = self.windows.named_limit_override(id, limit);
        if max.is_some_and(|max| max.r#override.amount == Some(0)) {
            let (id, new) = (id.into(), None);
            self.change_limits(Vec::from([LimitChange { id, limit, new }]), actor, index);
        }
        let Some(scope) = self.windows.number(id) else {
            return Ok(Outcome::Done);
        };
        let auditor = self.auditor();
        let backoff = self.windows.backoff_of(scope, now);
        let cleared = backoff.and_then(|_| {
            auditor.draft_audit_record(&Command::ClearBackoff { scope: id.into() }, &[])
        });
        let pause = self.windows.pause_of(scope, now);
        let resumed = pause.map(|old| auditor.draft_pause_record(id, Some(old), None));
        self.scopes().remove_backoff(scope);
        self.scopes().remove_pause(scope);
        for draft in cleared.into_iter().chain(resumed) {
            self.access
                .store_audit_record(actor, draft, None, index, &mut self.header);
        }
        Ok(Outcome::Done)
    }
}
