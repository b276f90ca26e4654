//! Builds or measures a snapshot incrementally, while entries continue to be applied.

use super::size::Position;
use super::{Growth, Machine, ROWS_PER_STEP, Shared, Snapshot, StateMachine, manifest};
use crate::format::FormatError;
use crate::format::raft::{LogId, SnapshotMeta, StoredMembership, TypeConfig};
use crate::format::snapshot::encode_row;
use crate::model::error::ReplicaError;
use crate::store::snapshot::{Recovery, SnapshotReader, SnapshotWriter};
use openraft::storage::RaftSnapshotBuilder;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest pause between two steps of a snapshot.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// A step ends early at this size, since [`ROWS_PER_STEP`] rows of parameters can take 32 MB.
const STEP_BYTES_MAX: usize = 1 << 20;
/// Rows read between two checks of the size.
const ROWS_PER_CHECK: usize = 10;

/// Builds a snapshot of the state as of the builder's creation.
#[derive(Debug)]
pub struct SnapshotBuilder {
    /// Whether this builder owns the state's traversal. False if another did, or once finished.
    pub(super) owns_walk: bool,
    pace: Pace,
    /// The expected number of rows.
    rows: u64,
    expected_bytes: u64,
    shared: Arc<Shared>,
    recovery: Recovery,
    applied: Option<LogId>,
    membership: StoredMembership,
    growth: Growth,
    position: Position,
    installed: u64,
}

/// How a traversal of the state shares the node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// It pauses after each step for as long as that took, which leaves the thread and the disk to the log.
    Background,
    /// Raft has stopped. It gives up as soon as it cannot finish by this time.
    Until(Instant),
}

/// How long a traversal with a deadline runs in any case, since its first steps say little about its speed.
const SAMPLE_TIME: Duration = Duration::from_millis(250);

impl StateMachine {
    /// Writes a snapshot of the applied entries without Raft, unless the last one has them all.
    pub(crate) async fn save(&self, deadline: Instant) -> io::Result<()> {
        let is_saved = |it: &Machine| it.applied.is_none() || it.covers(it.applied);
        match self.walk_unless(is_saved, Pace::Until(deadline)).await {
            Some(mut builder) => builder.build_snapshot().await.map(drop),
            None => Ok(()),
        }
    }

    /// Finds the size of a snapshot without writing one, unless it is known.
    pub(crate) async fn measure(&self, pace: Pace) -> io::Result<()> {
        let is_known = |machine: &Machine| !machine.size.size().is_outdated;
        let Some(mut builder) = self.walk_unless(is_known, pace).await else {
            return Ok(());
        };
        if let Some(bytes) = builder.walk(None).await? {
            let mut machine = self.shared.lock();
            if machine.installed == builder.installed {
                machine.size.record_measurement(bytes, builder.position);
            }
        }
        Ok(())
    }

    /// Waits for any other traversal, which may make this one needless.
    async fn walk_unless(
        &self,
        is_needless: impl Fn(&Machine) -> bool,
        pace: Pace,
    ) -> Option<SnapshotBuilder> {
        while !is_needless(&self.shared.lock()) {
            let builder = self.begin_walk(pace);
            if builder.owns_walk {
                return Some(builder);
            }
            tokio::time::sleep(PAUSE_MAX).await;
        }
        None
    }

    pub(super) fn begin_snapshot(&self) -> SnapshotBuilder {
        let builder = self.begin_walk(Pace::Background);
        if builder.owns_walk {
            self.shared.lock().peak_bytes = builder.position.used_bytes;
        }
        builder
    }

    fn begin_walk(&self, pace: Pace) -> SnapshotBuilder {
        let mut machine = self.shared.lock();
        let begun = machine.state.begin_walk();
        SnapshotBuilder {
            owns_walk: begun.is_ok(),
            pace,
            rows: begun.unwrap_or_default(),
            expected_bytes: machine.size.size().known_bytes,
            shared: Arc::clone(&self.shared),
            recovery: self.recovery.clone(),
            applied: machine.applied,
            membership: machine.membership.clone(),
            growth: machine.growth,
            position: machine.size.now,
            installed: machine.installed,
        }
    }
}

impl SnapshotBuilder {
    /// Encodes all rows and returns their size; `None` if a snapshot was installed meanwhile.
    async fn walk(&mut self, mut writer: Option<&mut SnapshotWriter>) -> io::Result<Option<u64>> {
        let (begun, mut rows, mut bytes) = (Instant::now(), 0, 0);
        let mut stream = Vec::new();
        while self.owns_walk {
            let step_begun = Instant::now();
            let Some(encoded) = self.encode_step(&mut stream)? else {
                return Ok(None);
            };
            (rows, bytes) = (rows + encoded, bytes + stream.len() as u64);
            if let Some(writer) = &mut writer {
                writer.write(&stream).await?;
            }
            stream.clear();
            match self.pace {
                _ if !self.owns_walk => {}
                Pace::Background => tokio::time::sleep(step_begun.elapsed().min(PAUSE_MAX)).await,
                Pace::Until(deadline) => {
                    // Both the rows and their bytes take time, and the large rows come together.
                    let shares = [(rows, self.rows), (bytes, self.expected_bytes)];
                    let [of_rows, of_bytes] = shares.map(|(part, all)| share(part, all));
                    check_progress(begun, f64::midpoint(of_rows, of_bytes), deadline)?;
                    tokio::task::yield_now().await;
                }
            }
        }
        if rows != self.rows {
            // Otherwise the log would be purged behind an incomplete snapshot.
            let (given, all) = (rows, self.rows);
            return Err(ReplicaError::from(FormatError::TooFewRows { given, all }).into());
        }
        Ok(Some(bytes))
    }

    /// Returns the number of rows; `None` if a snapshot was installed meanwhile.
    fn encode_step(&mut self, stream: &mut Vec<u8>) -> Result<Option<u64>, ReplicaError> {
        let mut machine = self.shared.lock();
        if machine.installed != self.installed {
            return Ok(None);
        }
        let (mut rows, mut fault) = (0, None);
        for _ in 0..ROWS_PER_STEP / ROWS_PER_CHECK {
            self.owns_walk = machine.state.walk(ROWS_PER_CHECK, &mut |row| {
                rows += 1;
                if let Err(error) = encode_row(row, stream) {
                    fault.get_or_insert(error);
                }
            });
            if !self.owns_walk || stream.len() >= STEP_BYTES_MAX {
                break;
            }
        }
        fault.map_or(Ok(Some(rows)), |fault| Err(fault.into()))
    }
}

fn share(part: u64, all: u64) -> f64 {
    part as f64 / all.max(part).max(1) as f64
}

/// Fails if work that has `done` this share would miss its deadline at its speed so far.
fn check_progress(begun: Instant, done: f64, deadline: Instant) -> io::Result<()> {
    let (elapsed, allowed) = (begun.elapsed(), deadline - begun);
    if elapsed < SAMPLE_TIME || elapsed <= allowed.mul_f64(done) {
        return Ok(());
    }
    let why = format!("it would take {:.0} s", elapsed.as_secs_f64() / done);
    Err(io::Error::new(io::ErrorKind::TimedOut, why))
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotReader;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if !self.owns_walk {
            return Err(io::Error::other("another snapshot is being built"));
        }
        let mut writer = self.recovery.begin().await?;
        if let Some(bytes) = self.walk(Some(&mut writer)).await? {
            let reader = writer.finish().await?;
            let meta = SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            };
            reader.complete(manifest(&meta, &reader, self.rows)).await?;
            self.recovery
                .discard_partial_up_to(self.applied.map(Into::into))
                .await;
            let mut machine = self.shared.lock();
            if machine.installed == self.installed {
                machine.growth.log_bytes -= self.growth.log_bytes;
                machine.growth.bulk_bytes -= self.growth.bulk_bytes;
                machine.size.record_measurement(bytes, self.position);
                machine.keep(meta.clone(), reader.clone());
                return Ok(Snapshot {
                    meta,
                    snapshot: reader,
                });
            }
            reader.supersede();
        }
        // A newer snapshot was installed meanwhile.
        self.shared
            .lock()
            .current()
            .ok_or_else(|| ReplicaError::Stopped.into())
    }
}

impl Drop for SnapshotBuilder {
    fn drop(&mut self) {
        let mut machine = self.shared.lock();
        if self.owns_walk && machine.installed == self.installed {
            machine.state.end_walk();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_traversal_gives_up_after_its_sample() {
        let begun = Instant::now();
        let may_go_on = |done| check_progress(begun, done, begun + SAMPLE_TIME * 20).is_ok();
        assert!(may_go_on(0.0));
        tokio::time::advance(SAMPLE_TIME).await;
        assert_eq!([0.04, 0.06].map(may_go_on), [false, true]);
    }
}
