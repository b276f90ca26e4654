//! Lends the parts of the [`ClusterState`] to the types that do the work.
//!
//! None of those types knows `ClusterState`, so its fields say all that it can read or change. Each may call the
//! types below it in this table.
//!
//! | Type | Changes |
//! |---|---|
//! | [`QuotaEditor`], [`JobQuotas`] | A quota's definition; what a job holds of its quotas |
//! | [`Recorder`] | The usage history |
//! | [`Bookkeeper`] | The ledger, and the windows of budgets |
//! | [`Scopes`] | Windows, queues, overrides and backoffs |
//! | [`Gauges`] | Which scopes the usage history samples |
//! | [`Scheduler`] | Which queued job is looked at next |
//! | [`Auditor`], [`Authorizer`], [`Resolver`], [`QuotaView`], [`WaitersView`], [`Gates`] | Nothing |

use crate::engine::ClusterState;
use crate::engine::access::Authorizer;
use crate::engine::audit::Auditor;
use crate::engine::ledger::Bookkeeper;
use crate::engine::quotas::edit::QuotaEditor;
use crate::engine::quotas::{JobQuotas, QuotaView};
use crate::engine::resolver::Resolver;
use crate::engine::scopes::{Gauges, Scopes};
use crate::engine::usage::Recorder;
use crate::parts::gates::Gates;
use crate::parts::waiters::{Scheduler, WaitersView};

impl ClusterState {
    pub(crate) fn gates(&self) -> Gates<'_> {
        Gates {
            header: &self.header,
            definitions: &self.definitions,
            fleet: &self.fleet,
            jobs: &self.jobs,
            ledger: &self.ledger,
            windows: &self.windows,
        }
    }

    pub(crate) fn waiters_view(&self) -> WaitersView<'_> {
        WaitersView {
            waiters: &self.waiters,
            gates: self.gates(),
        }
    }

    pub(crate) fn quota_view(&self) -> QuotaView<'_> {
        let gates = self.gates();
        QuotaView { gates }
    }

    pub(crate) fn resolver(&self) -> Resolver<'_> {
        Resolver {
            gates: self.gates(),
            access: &self.access,
            waiters: &self.waiters,
            is_partial: self.is_partial,
        }
    }

    pub(crate) fn authorizer(&self) -> Authorizer<'_> {
        Authorizer {
            gates: self.gates(),
            access: &self.access,
            resolver: self.resolver(),
        }
    }

    pub(super) fn auditor(&self) -> Auditor<'_> {
        Auditor {
            gates: self.gates(),
            access: &self.access,
        }
    }

    pub(crate) fn scheduler(&mut self) -> Scheduler<'_> {
        self.scopes().into_scheduler()
    }

    pub(crate) fn scopes(&mut self) -> Scopes<'_> {
        self.bookkeeper().into_scopes()
    }

    pub(super) fn gauges(&mut self) -> Gauges<'_> {
        self.scopes().into_gauges()
    }

    pub(super) fn bookkeeper(&mut self) -> Bookkeeper<'_> {
        Bookkeeper {
            ledger: &mut self.ledger,
            header: &mut self.header,
            windows: &mut self.windows,
            waiters: &mut self.waiters,
            fleet: &mut self.fleet,
            usage: &mut self.usage,
            definitions: &self.definitions,
            jobs: &self.jobs,
        }
    }

    pub(super) fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            usage: &mut self.usage,
            ledger: &mut self.ledger,
            header: &self.header,
            definitions: &self.definitions,
            fleet: &self.fleet,
            jobs: &self.jobs,
            waiters: &self.waiters,
            windows: &self.windows,
        }
    }

    pub(super) fn job_quotas(&mut self) -> JobQuotas<'_> {
        JobQuotas {
            jobs: &mut self.jobs,
            header: &mut self.header,
            windows: &mut self.windows,
            waiters: &mut self.waiters,
            fleet: &mut self.fleet,
            usage: &mut self.usage,
            ledger: &mut self.ledger,
            definitions: &self.definitions,
            access: &self.access,
        }
    }

    pub(super) fn quota_editor(&mut self) -> QuotaEditor<'_> {
        QuotaEditor {
            definitions: &mut self.definitions,
            header: &mut self.header,
            windows: &mut self.windows,
            waiters: &mut self.waiters,
            fleet: &mut self.fleet,
            usage: &mut self.usage,
            ledger: &mut self.ledger,
            jobs: &self.jobs,
        }
    }
}
