//! Reads and verifies the state that a new cluster starts from.

use super::salvage::{Salvage, cut_at_damage};
use crate::format::backup::{Verifier, damaged};
use crate::format::log::LogId;
use crate::format::snapshot::{Identity, stream_format};
use crate::model::error::ReplicaError;
use crate::store::data_dir::{LOG, Owner, Store};
use crate::store::database::closed::await_closed;
use crate::store::files;
use crate::store::inspection::{self, LogFound, Replay};
use crate::store::restore::RowRestore;
use crate::store::state_dir::{self, StateDir};
use fermata_pool::ClusterState;
use fermata_pool::format::FORMAT_LATEST;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const PIECE_BYTES: u64 = 256 << 10;

/// The state of the old cluster.
pub(super) struct Source {
    pub(super) cluster: u128,
    pub(super) last: LogId,
    /// When the state was current, in Unix microseconds.
    pub(super) at_us: i64,
    pub(super) pool: Box<ClusterState>,
    pub(super) dropped_log_bytes: Option<u64>,
}

/// Reads the file once, so it may be a pipe.
pub(super) fn read_backup(path: &Path) -> Result<Source, ReplicaError> {
    let source = File::open(path)
        .map_err(Into::into)
        .and_then(|file| decode(&file));
    source.map_err(|error| ReplicaError::Invalid {
        why: format!("cannot restore {}: {error}", path.display()),
    })
}

fn decode(file: &File) -> Result<Source, Box<dyn std::error::Error>> {
    let (mut verifier, mut rows) = (Verifier::default(), RowRestore::default());
    let (mut piece, mut format) = (Vec::new(), None);
    // Reported last, since a wrong checksum or a newer format explains it better.
    let mut decoded = Ok(());
    while file.take(PIECE_BYTES).read_to_end(&mut piece)? > 0 {
        let stream = verifier.push(&piece)?;
        format.get_or_insert_with(|| stream_format(stream));
        decoded = decoded.and_then(|()| rows.push(stream));
        piece.clear();
    }
    let header = verifier.finish()?;
    if let Some(format) = format.flatten().filter(|format| *format > FORMAT_LATEST) {
        let why = format!("it has format {format}, but this binary supports up to {FORMAT_LATEST}");
        return Err(why.into());
    }
    let pool = decoded.and_then(|()| rows.into_pool()).map_err(damaged)?;
    check(&pool).map_err(damaged)?;
    Ok(Source {
        cluster: header.cluster,
        last: header.last,
        at_us: header.taken_at_us,
        pool: Box::new(pool),
        dropped_log_bytes: None,
    })
}

/// Works on a copy, because opening a store writes to it. Damaged log files go to `damaged`.
pub(super) async fn read_directory(
    directory: &Path,
    (copy, damaged): (&Path, &Path),
    identity: Identity,
) -> Result<Source, ReplicaError> {
    files::copy(&directory.join(LOG), &copy.join(LOG))?;
    let [state, copied] = [directory, copy].map(|it| it.join(state_dir::FOLDER));
    if state_dir::has_database(&state) {
        files::copy(&state, &copied)?;
    } else {
        // The log alone suffices if it was never trimmed, which opening the store checks.
        StateDir::open(&copied)?.initialize(&identity, true)?;
    }
    let source = match cut_at_damage(copy, damaged) {
        Ok(is_damaged) => replay(copy, identity, is_damaged.then_some(directory)).await,
        Err(error) => Err(error),
    };
    await_closed(&copy.join(state_dir::FOLDER))?;
    source.map_err(|error| inspection::of_original(error, directory, copy))
}

/// `damaged` is the original directory, if the copy has only a part of its log.
async fn replay(
    copy: &Path,
    identity: Identity,
    damaged: Option<&Path>,
) -> Result<Source, ReplicaError> {
    let Identity { cluster, node, .. } = identity;
    let mut store = Store::open(copy, Owner { cluster, node })?;
    let mut dropped_log_bytes = None;
    // The stored commit index lags, so later entries may have been acknowledged too.
    let replayed = if let Some(original) = damaged {
        let snapshot = store.machine.shared().snapshot();
        let covered = snapshot.and_then(|it| it.meta.last_log_id).map(Into::into);
        let salvage = Salvage::read(&original.join(LOG), covered)?;
        dropped_log_bytes = Some(salvage.dropped_bytes);
        inspection::apply(&mut store.machine, salvage.entries).await
    } else {
        inspection::replay(&mut store, &mut LogFound::default(), Replay::All).await
    };
    replayed.map_err(ReplicaError::io("reading the log in", copy))?;
    let (last, state) = store.machine.into_state();
    let Some(last) = last else {
        let found = match dropped_log_bytes {
            Some(_) => "has no snapshot, and its log is damaged before the first entry",
            None => "never received any data",
        };
        let why = format!("node {node} {found}: recover another node, or restore a backup");
        return Err(ReplicaError::Invalid { why });
    };
    check(&state).map_err(|why| ReplicaError::Damaged {
        file: copy.to_path_buf(),
        why,
    })?;
    Ok(Source {
        cluster,
        last: last.into(),
        at_us: state.stamp().at.us(),
        pool: Box::new(state),
        dropped_log_bytes,
    })
}

fn check(state: &ClusterState) -> Result<(), String> {
    state
        .check_invariants()
        .map_err(|why| format!("the state violates an invariant: {why}"))
}
