//! Predictions for a job that waits behind the holder of a rate.

use super::harness::{BEGIN, Cluster, LATEST, bucket, costs, job};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::limits::Style;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::time::Stamp;

#[test]
fn holder_that_times_out_does_not_delay_the_prediction() {
    let mut cluster = Cluster::new(LATEST);
    // One token a second, so the holder's cost fits only after 100 s.
    let limited = |id| job(id).with([bucket("a", 100, 100, Style::TokenBucket)]);
    cluster.apply(limited("first").cost("rate:a", 100).submit());
    let attributes = vec![
        Attribute::Costs(costs("rate:a", 100)),
        Attribute::QueueTimeout(10),
    ];
    cluster.apply(Command::Submit(Box::new(limited("holder").0)).with(attributes));
    cluster.apply(limited("small").submit());

    let state = &cluster.state;
    let rates = state.job_rates(&state.job("small").unwrap(), BEGIN);
    assert_eq!(rates[0].reserved_by.as_deref(), Some("holder"));
    let why = state.why("small", BEGIN, &|at| Stamp::utc(at).boundaries);
    let predicted = why.unwrap().earliest.unwrap();

    while cluster.starts.len() < 2 {
        cluster.tick();
    }
    assert_eq!(cluster.starts, ["first", "small"]);
    assert_eq!(cluster.now, BEGIN.plus_s(10));
    let reason = Reason::RateLimited;
    assert_eq!(
        cluster.state.job_status("holder"),
        Some(JobStatus::Aborted { reason })
    );
    assert_eq!(predicted, cluster.now);
}
