//! The read-only view that the queries share with `explain`.

use crate::engine::ClusterState;
use crate::engine::quotas::QuotaView;
use crate::parts::gates::Gates;
use crate::parts::usage::Usage;
use crate::parts::waiters::{Waiters, WaitersView};

/// Holds the queries that `explain` needs, and the private helpers of all queries.
///
/// Each method is in the file of its subject, below the public methods of [`ClusterState`] that call it.
#[derive(Clone, Copy)]
pub(crate) struct QueryView<'a> {
    pub(crate) gates: Gates<'a>,
    pub(crate) waiters: &'a Waiters,
    pub(crate) usage: &'a Usage,
}

impl ClusterState {
    pub(crate) fn query_view(&self) -> QueryView<'_> {
        QueryView {
            gates: self.gates(),
            waiters: &self.waiters,
            usage: &self.usage,
        }
    }
}

impl<'a> QueryView<'a> {
    pub(crate) fn waiters_view(self) -> WaitersView<'a> {
        WaitersView {
            waiters: self.waiters,
            gates: self.gates,
        }
    }

    pub(crate) fn quota_view(self) -> QuotaView<'a> {
        QuotaView { gates: self.gates }
    }
}
