//! Removes the names of invisible resources from views (S113). Totals stay complete.
//!
//! Lists lose such names. A single name becomes [`REDACTED`], so the view still explains a wait.

use std::collections::HashSet;

use fermata_api::events::EventDefinition;
use fermata_api::pauses::PauseView;
use fermata_api::pools::Gate;
use fermata_api::quotas::{BackoffView, TenantView};
use fermata_api::why::{Explanation, GateDetail};
use fermata_pool::ClusterState;

use super::audit::REDACTED;
use super::holdups;
use super::visibility::Visibility;

impl Visibility {
    pub(crate) fn redact_tenant(&self, state: &ClusterState, mut view: TenantView) -> TenantView {
        self.redact_job(state, Some(&mut view.head));
        self.redact_gate(state, &mut view.waits_for);
        self.redact_pause(view.pause.as_mut());
        view
    }

    pub(crate) fn redact_why(&self, state: &ClusterState, view: Explanation) -> Explanation {
        self.redact_why_except(state, view, &HashSet::new())
    }

    /// `own` has the sender's jobs that exist only in a dry run.
    pub(crate) fn redact_why_except(
        &self,
        state: &ClusterState,
        mut view: Explanation,
        own: &HashSet<String>,
    ) -> Explanation {
        let sees = |id: &String| own.contains(id) || self.sees_job_id(state, id);
        let redact = |id: &mut String| redact_unless(sees(id), id);
        view.behind.iter_mut().for_each(redact);
        let hidden = (view.cause).take_if(|cause| cause.job.as_ref().is_some_and(|job| !sees(job)));
        if let Some(mut cause) = hidden.filter(|cause| cause.code == holdups::CODE) {
            (cause.job, cause.message) = (None, holdups::HIDDEN.to_owned());
            view.cause = Some(cause);
        }
        view.turn.take_if(|turn| !sees(&turn.job));
        for gate in &mut view.gates {
            gate.reserved_by.iter_mut().for_each(redact);
            self.redact_pause(gate.pause.as_mut());
            match &mut gate.what {
                GateDetail::Slot { holders: jobs, .. } | GateDetail::Rate { ahead: jobs, .. } => {
                    jobs.retain(sees);
                }
                GateDetail::Server {
                    servers: workers, ..
                } => {
                    for worker in workers {
                        redact_unless(self.sees_worker(state, &worker.id), &mut worker.id);
                    }
                }
                _ => {}
            }
        }
        view
    }

    pub(crate) fn redact_event(&self, state: &ClusterState, event: &mut EventDefinition) {
        if let Some(Some(target)) = &mut event.notify {
            redact_unless(self.sees_event(state, target), target);
        }
        if let Some(Some(owner)) = &mut event.owner {
            redact_unless(self.owner().is_none_or(|own| **own == **owner), owner);
        }
        if let Some(Some(tenant)) = &mut event.tenant {
            redact_unless(self.sees_tenant(tenant), tenant);
        }
    }

    pub(crate) fn redact_backoff(
        &self,
        state: &ClusterState,
        mut view: BackoffView,
    ) -> BackoffView {
        view.key.take_if(|key| !self.sees_key(state, key));
        view
    }

    fn redact_pause(&self, pause: Option<&mut PauseView>) {
        if let Some(pause) = pause.filter(|_| !self.is_all()) {
            pause.author = None;
        }
    }

    pub(crate) fn redact_gate(&self, state: &ClusterState, gate: &mut Option<Gate>) {
        if let Some(Gate::Rate { id }) = gate {
            redact_unless(self.sees_scope(state, id), id);
        }
    }

    pub(super) fn redact_job(&self, state: &ClusterState, id: Option<&mut String>) {
        if let Some(id) = id {
            redact_unless(self.sees_job_id(state, id), id);
        }
    }
}

fn redact_unless(is_visible: bool, name: &mut String) {
    if !is_visible {
        REDACTED.clone_into(name);
    }
}
