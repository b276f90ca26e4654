//! The retries of jobs that failed together do not start together (S49).

use fermata_pool::job::State;

use super::*;

/// Fails 100 jobs at once, and returns the delay of each retry in milliseconds.
fn delays_ms() -> Vec<i64> {
    let mut cluster = Cluster::new(LATEST);
    let retry = RetryLimit {
        amount: 1,
        duration: 100,
        backoff: None,
    };
    let limits = vec![workflows::limit(LimitKind::Retry(retry))];
    cluster.apply(put_event("a", limits, None));
    cluster.apply_all(worker("any", &[]));
    Vec::from_iter((0..100).map(|number| {
        let id = format!("a{number}");
        cluster.submit_all(&[&id]);
        cluster.exit_with(&id, 1, Vec::new());
        match cluster.state.job(&id).expect("a job").job.state {
            State::Delayed { due } => due.since_us(cluster.state.stamp().at) / 1_000,
            ref other => panic!("{other:?}"),
        }
    }))
}

#[test]
fn first_retry_is_on_time_and_the_others_spread_over_half_the_delay() {
    let delays = delays_ms();
    assert_eq!(delays[0], 100_000);
    for from in (100_000..150_000).step_by(10_000) {
        let within = delays
            .iter()
            .filter(|it| (from..from + 10_000).contains(*it));
        assert!((18..=22).contains(&within.count()), "{from}: {delays:?}");
    }
    assert!(delays.iter().all(|it| (100_000..150_000).contains(it)));
}
