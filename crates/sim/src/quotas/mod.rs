//! A workload of costs, settlements, backoffs, takes and tenants (S62 to S72).
//!
//! Its jobs are recorded only for [`fermata_audit::quota`], because the other invariants expect one
//! queue per pool and one result per job.

mod completions;
pub(crate) mod fair;
mod named;
mod operator;
mod plan;
pub(crate) mod reruns;
mod tenants;

pub(crate) use completions::complete;
pub(crate) use plan::{expected_quotas, is_metered};

use std::time::Duration;

use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_pool::named_quota::Quota;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::protocol::{Request, Response};
use crate::users::User;

/// Runs all clients of the workload. They share a host, because every host slows the simulation.
pub(crate) async fn run(user: User, has_reruns: bool) -> turmoil::Result {
    sleep(Duration::from_secs(3)).await;
    if !wait_for_cluster(&user).await {
        return Ok(());
    }
    for event in &plan::EVENTS {
        user.commit(event.definition()).await;
    }
    let mut random = StdRng::seed_from_u64(user.seed);
    let mut client = || User {
        seed: random.random(),
        ..user.clone()
    };
    let mut clients = JoinSet::new();
    for event in &plan::EVENTS {
        for tenant in event.tenants {
            clients.spawn(tenants::submit_until_end(client(), event, tenant));
        }
    }
    clients.spawn(operator::back_off(client()));
    clients.spawn(operator::take(client()));
    clients.spawn(named::run(client()));
    clients.spawn(fair::run(client()));
    if has_reruns {
        clients.spawn(reruns::run(client()));
    }
    while let Some(result) = clients.join_next().await {
        result?;
    }
    Ok(())
}

/// Stores a named quota, retrying until the outcome is known.
async fn put(user: &User, quota: Quota) {
    let request = Request::PutQuota(Box::new(quota.clone()), quota.options);
    let mut response = Response::Unknown;
    while response == Response::Unknown {
        response = user.send(request.clone()).await;
    }
    if !matches!(response, Response::Done(_)) {
        user.observer
            .violate(format!("{request:?} returned {response:?}"));
    }
}

/// Returns false if the faults end before the cluster is founded.
async fn wait_for_cluster(user: &User) -> bool {
    while user.observer.cluster_format() < FORMAT_SERVED_MIN {
        if user.faults_have_ended() {
            return false;
        }
        sleep(Duration::from_millis(100)).await;
    }
    true
}
