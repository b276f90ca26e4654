//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::job::{Attempt, End, ScopeNumber, Tickets};
use crate::model::quota::JobOptions;
use crate::model::time::Instant;
use crate::parts::fixtures::{header, new_job, reloaded, second};
use crate::schema::tables::Tables;

const POOL: ScopeNumber = ScopeNumber(1);

/// The next deadline and the tenant's slots, which a restored copy must agree on.
fn indexed(jobs: &mut Jobs) -> (Option<Instant>, u64) {
    let mut copy = reloaded(jobs);
    copy.rebuild_indexes();
    assert!(copy.states.matches(&jobs.states));
    assert_eq!(jobs.check_invariants(), Ok(()));
    (
        jobs.states.next_deadline(),
        jobs.states.slots_of(POOL, &"t".into()),
    )
}

#[test]
fn indexes_follow_a_job_from_insertion_to_eviction() {
    let (mut jobs, mut header) = (Jobs::default(), header());
    let mut new = new_job("a", &[], &mut jobs, &mut header);
    new.job.pool = Some(POOL);
    new.params = Some(NewParams::Inherited(b"{}"));
    new.options = Some(Arc::new(JobOptions {
        tenant: Some("t".into()),
        ..JobOptions::NONE
    }));
    let interned = jobs.interned(&new.job);
    let job = jobs.insert(new, &mut header);
    jobs.delay(job, second(5), second(0));
    assert_eq!(indexed(&mut jobs), (Some(second(5)), 0));

    jobs.end_delay(job);
    let attempt = Attempt {
        at: second(5),
        index: 1,
        ordinal: 0,
        worker: None,
        weight: 1,
        deadline: Some(second(9)),
        confirmed_at: None,
        stop: None,
        taken: Tickets::None,
    };
    jobs.start(job, attempt, None);
    assert_eq!(indexed(&mut jobs), (Some(second(9)), 1));
    jobs.confirm(
        job,
        |attempt| crate::model::job::Note::Confirmed { attempt },
        second(6),
    );
    assert_eq!(indexed(&mut jobs), (None, 1));

    jobs.release(job);
    let left = jobs.finish(job, &interned, *End::immediate(second(7)), &mut header);
    assert_eq!((left, header.unfinished), (Some(POOL), 0));
    assert_eq!(indexed(&mut jobs), (None, 0));

    header.stamp.at = jobs.next_expiry(&header).unwrap();
    jobs.evict_finished(&header);
    assert_eq!((jobs.row_count(), jobs.sizes.all.bytes), (0, 0));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "an invariant of the state machine is violated")]
fn transition_of_a_missing_job_fails_loudly() {
    Jobs::default().end_delay(JobNumber(1));
}
