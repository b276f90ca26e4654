//! Partitioned and paused workers.

use fermata_api::jobs::AbortReason;
use rand::seq::IteratorRandom;

use super::network::host_number;
use super::testbed::Testbed;
use crate::fleet::{wait_until_offline, wait_until_online};

/// The audit allows no overlap here: a running worker must stop its job before the slot is
/// reassigned (S41).
pub(super) async fn cut(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let worker = testbed.worker_on_host(leader);
    let held = testbed
        .load
        .submit_endless_job(&testbed.client, &worker)
        .await;
    testbed.network().cut(host_number(leader));
    testbed.count_fault("the leader was partitioned with a worker");
    wait_until_offline(&testbed.client, &worker, true).await;
    assert_lost(testbed, &held).await;
    testbed.wait_for_progress().await;
    testbed.network().heal(host_number(leader));
    wait_until_online(&testbed.client, &worker).await;
}

pub(super) async fn pause(testbed: &mut Testbed) {
    let worker = testbed.fleet.workers().choose(&mut testbed.random);
    let worker = worker.expect("a worker").to_owned();
    let held = testbed
        .load
        .submit_endless_job(&testbed.client, &worker)
        .await;
    let paused = testbed
        .fleet
        .pause_until_offline(&testbed.client, &worker, true);
    paused.await;
    testbed.count_fault("a worker was paused past its lease");
    assert_lost(testbed, &held).await;
    testbed.wait_for_progress().await;
}

/// Asserts that the job was aborted because its worker was lost.
async fn assert_lost(testbed: &Testbed, held: &str) {
    let job = testbed.client.get_job(held).await.expect("the job");
    assert_eq!(job.reason, Some(AbortReason::ServerLost), "{job:?}");
}
