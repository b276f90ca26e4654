//! What the tests of several parts need. None of them uses `ClusterState`.

use crate::model::command::Executor;
use crate::model::format::FORMAT_LATEST;
use crate::model::job::Job;
use crate::model::job_spec::{JobSpec, Source, by_precedence};
use crate::model::limits::{Limit, LimitKind};
use crate::model::time::{Instant, Stamp};
use crate::parts::jobs::{Jobs, NewJob};
use crate::schema::header::Header;
use crate::schema::rows::RowKind;
use crate::schema::tables::Tables;
use alloc::borrow::Cow;
use alloc::vec::Vec;

/// A time after the beginning of a UTC day.
pub(super) fn second(seconds: u64) -> Instant {
    Instant::EPOCH.plus_s(20_000 * 86_400 + seconds)
}

pub(super) fn header() -> Header {
    Header {
        format: FORMAT_LATEST,
        stamp: Stamp::utc(second(0)),
        ..Header::default()
    }
}

/// A copy that has gone through a snapshot, before its indexes are rebuilt.
pub(super) fn reloaded<T: Tables + Default>(part: &mut T) -> T {
    let mut copy = T::default();
    part.seal();
    part.begin_walk();
    for kind in RowKind::ALL {
        part.walk(*kind, usize::MAX, &mut |row| copy.load(row.clone()));
    }
    assert_eq!(copy.digest(), part.digest());
    copy
}

/// A job that its caller executes. It has no pool yet.
pub(super) fn new_job(
    id: &str,
    limits: &[LimitKind],
    jobs: &mut Jobs,
    header: &mut Header,
) -> NewJob<'static> {
    let limits = Vec::from_iter(limits.iter().cloned().map(|kind| Limit {
        enabled: true,
        kind,
    }));
    let spec = JobSpec {
        limits: by_precedence(&[(Source::Submission, &limits)]),
        executor: Executor::Caller,
        ..JobSpec::default()
    };
    let spec = jobs.intern(Cow::Owned(spec), header);
    NewJob {
        job: Job::new(id, spec, 0, header.now()),
        owner: None,
        options: None,
        params: None,
        attributes: &[],
    }
}
