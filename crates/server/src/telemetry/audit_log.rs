//! Copies audit records to the node's log, since the state keeps only the latest (S53).
//!
//! Only the summary is logged. The values can hold parameters and start-action URLs.

use std::time::Duration;

use fermata_api::audit::AuditRecord;
use fermata_pool::ClusterState;
use fermata_replica::Replica;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::convert::audit;

/// Limits how often a busy node reads its state for this.
const PAUSE: Duration = Duration::from_millis(50);

/// The position in the audit log.
pub(crate) struct AuditLog {
    replica: Replica,
    /// Entries up to this index are replayed from an earlier run, which has logged their records.
    replayed_index: u64,
    last_number: u64,
}

impl AuditLog {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            replayed_index: replica.status().last_log.unwrap_or(0),
            // The status may not show the log yet, but its committed part is applied.
            last_number: replica.read(|state| state.audit(None).next().map_or(0, |it| it.0)),
            replica,
        }
    }

    /// Logs new records, for the last time when `stop` resolves.
    pub(crate) async fn follow(mut self, stop: oneshot::Receiver<()>) {
        let mut applied = self.replica.applied();
        let following = async {
            while applied.changed().await.is_ok() {
                self.log_new();
                sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = following => {}
            _ = stop => {}
        }
        self.log_new();
    }

    fn log_new(&mut self) {
        let records = self.replica.read(|state| self.unlogged(state));
        for (record, operation) in records.into_iter().rev() {
            self.last_number = record.number;
            let action = serde_json::to_value(record.action).unwrap_or_default();
            tracing::info!(
                target: "fermata::audit",
                number = record.number,
                at = %record.at,
                index = record.index,
                actor = record.actor.as_deref(),
                action = operation.as_deref().or(action.as_str()),
                object = record.target.as_deref(),
                revision = record.revision,
                change = record.change.as_deref(),
                "audit record"
            );
        }
    }

    /// The records and their operations, newest first.
    fn unlogged(&self, state: &ClusterState) -> Vec<(AuditRecord, Option<String>)> {
        state
            .audit(None)
            .take_while(|(number, it)| *number > self.last_number && it.index > self.replayed_index)
            .map(|(number, it)| {
                let record = audit::record(number, it, state.audit_values(number));
                (record, audit::operation(it.action))
            })
            .collect()
    }
}
