//! Removes the names of invisible resources from views (S113). Totals stay complete.
//!
//! Lists lose such names. A single name becomes [`REDACTED`], so the view still explains a wait.

use std::collections::HashSet;

use fermata_api::named_quotas::Quota;
use fermata_api::pools::{self, Gate};
use fermata_api::quotas::{BackoffView, TenantView};
use fermata_api::why::{Explanation, GateDetail};
use fermata_pool::Pool;

use super::audit::REDACTED;
use super::scope_prefix;
use super::status::scope_of;
use super::visibility::Visibility;

impl Visibility {
    pub(crate) fn redact_pool(&self, pool: &Pool, mut view: pools::Pool) -> pools::Pool {
        self.redact_job(pool, view.head.as_mut());
        self.redact_job(pool, view.head_without_tenant.as_mut());
        self.redact_status(pool, &view.id, &mut view.status_detail);
        view.events.retain(|id| self.sees_event(pool, id));
        self.redact_gate(pool, &mut view.waits_for);
        view
    }

    pub(crate) fn redact_quota(&self, pool: &Pool, mut view: Quota) -> Quota {
        if let (Some(id), Some(usage)) = (&view.pool, &mut view.usage) {
            self.redact_status(pool, id, &mut usage.status_detail);
            usage.children.retain(|name| self.sees_quota(pool, name));
            usage
                .oversized_job
                .take_if(|id| !self.sees_job_id(pool, id));
        }
        view
    }

    /// Drops the reason for a status if it names a bucket of another owner's job.
    pub(crate) fn redact_status(&self, pool: &Pool, id: &str, detail: &mut Option<String>) {
        let Some(text) = detail
            .as_deref()
            .filter(|it| !self.is_all() && it.contains(scope_prefix::RATE))
        else {
            return;
        };
        // The reason is from a later time than the state's, when another bucket may block the pool.
        let stall = pool.stall(id, pool.stamp().at);
        let named = stall.as_ref().and_then(scope_of);
        let is_named = |scope: &str| text.split([' ', ',', ';']).any(|word| word == scope);
        if !named.is_some_and(|it| is_named(it) && self.sees_scope(pool, it)) {
            *detail = None;
        }
    }

    pub(crate) fn redact_tenant(&self, pool: &Pool, mut view: TenantView) -> TenantView {
        self.redact_job(pool, Some(&mut view.head));
        self.redact_gate(pool, &mut view.waits_for);
        view
    }

    pub(crate) fn redact_why(&self, pool: &Pool, view: Explanation) -> Explanation {
        self.redact_why_except(pool, view, &HashSet::new())
    }

    /// `own` has the sender's jobs that exist only in a dry run.
    pub(crate) fn redact_why_except(
        &self,
        pool: &Pool,
        mut view: Explanation,
        own: &HashSet<String>,
    ) -> Explanation {
        let sees = |id: &String| own.contains(id) || self.sees_job_id(pool, id);
        let redact = |id: &mut String| redact_unless(sees(id), id);
        view.behind.iter_mut().for_each(redact);
        view.turn.take_if(|turn| !sees(&turn.job));
        for gate in &mut view.gates {
            gate.reserved_by.iter_mut().for_each(redact);
            match &mut gate.what {
                GateDetail::Slot { holders: jobs, .. } | GateDetail::Rate { ahead: jobs, .. } => {
                    jobs.retain(sees);
                }
                GateDetail::Server { servers, .. } => {
                    for server in servers {
                        redact_unless(self.sees_server(pool, &server.id), &mut server.id);
                    }
                }
                _ => {}
            }
        }
        view
    }

    pub(crate) fn redact_backoff(&self, pool: &Pool, mut view: BackoffView) -> BackoffView {
        view.key.take_if(|key| !self.sees_key(pool, key));
        view
    }

    pub(crate) fn redact_gate(&self, pool: &Pool, gate: &mut Option<Gate>) {
        if let Some(Gate::Rate { id }) = gate {
            redact_unless(self.sees_scope(pool, id), id);
        }
    }

    fn redact_job(&self, pool: &Pool, id: Option<&mut String>) {
        if let Some(id) = id {
            redact_unless(self.sees_job_id(pool, id), id);
        }
    }
}

fn redact_unless(is_visible: bool, name: &mut String) {
    if !is_visible {
        REDACTED.clone_into(name);
    }
}
