//! Runs openraft's conformance suite against the real store.

use super::{OWNER, open};
use fermata_replica::raft::TypeConfig;
use fermata_replica::state_machine::StateMachine;
use fermata_replica::store::{LogStore, Store};
use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let directory = TempDir::new().expect("a directory");
        let Store { log, machine, .. } = open(directory.path());
        Ok((directory, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn store_passes_openraft_suite() {
    assert_eq!(OWNER.node, 1);
    Box::pin(Suite::test_all(Builder))
        .await
        .expect("openraft's suite passes");
}
