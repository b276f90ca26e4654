//! The Rust client's batches and shared watch against a real node.

use std::time::Duration;

use fermata_api::named_quotas::{Quota, QuotaRate};
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientOptions};
use tokio::task::JoinSet;

use crate::harness::Cluster;
use crate::pool_metrics::scrape;

const CALLS: u32 = 200;
const HOUR: Duration = Duration::from_secs(3_600);

/// Counts the items of batches too.
const REQUESTS: &str = "fermata_http_requests_total{";
/// Counts neither the items of batches nor long polls.
const TIMED_REQUESTS: &str = "fermata_http_request_duration_seconds_count{";

fn count(metrics: &str, name: &str, route: &str) -> u32 {
    let label = format!("route=\"{route}\"");
    let lines = metrics.lines();
    lines
        .filter(|it| it.starts_with(name) && it.contains(&label))
        .filter_map(|it| it.rsplit(' ').next()?.parse::<u32>().ok())
        .sum()
}

#[tokio::test]
async fn concurrent_takes_and_permits_share_requests() {
    let cluster = Cluster::start();
    let options = ClientOptions {
        deadline: Duration::from_secs(60),
        answer_timeout: Duration::from_secs(60),
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&cluster.node.url], options).expect("a URL");
    let (mut rate, mut slots) = (Quota::new("rate"), Quota::new("slots"));
    rate.rates = vec![QuotaRate::new(50, 86_400)];
    slots.max = Some(20);
    for (name, quota) in [("rate", rate), ("slots", slots)] {
        client.put_quota(name, &quota).await.expect("a quota");
    }

    let takes: JoinSet<_> = (0..CALLS)
        .map(|_| client.take_quota("rate").send())
        .collect();
    let takes = takes.join_all().await.into_iter();
    let granted = takes.filter(|it| it.as_ref().expect("an outcome").is_granted());
    assert_eq!(granted.count(), 50);

    let cycle = |_| {
        let request = client.submit_ad_hoc().quota("slots").permit().lease(HOUR);
        async move {
            let permit = request.timeout(options.deadline).acquire().await;
            let permit = permit.expect("a permit");
            assert!(permit.started_job().started_at.is_some());
            permit.finish(0).send().await.expect("a completion")
        }
    };
    let jobs = (0..CALLS).map(cycle).collect::<JoinSet<_>>();
    assert!(jobs.join_all().await.iter().all(|job| job.has_succeeded()));

    let metrics = scrape(&cluster.node);
    for route in ["/v1/batch", "/v1/watches/{id}"] {
        assert!(count(&metrics, REQUESTS, route) > 0, "{route}: {metrics}");
    }
    assert_eq!(count(&metrics, REQUESTS, "/v1/quotas/{id}/take"), CALLS);
    for (name, route) in [
        (REQUESTS, "/v1/jobs/{id}"),
        (TIMED_REQUESTS, "/v1/quotas/{id}/take"),
    ] {
        let count = count(&metrics, name, route);
        assert!(count < CALLS / 2, "{count} requests to {route}");
    }
}

#[tokio::test]
async fn listed_takes_share_a_receipt_and_keep_their_own_results() {
    let cluster = Cluster::start();
    let client = Client::connect([&cluster.node.url]).expect("a URL");
    let mut quota = Quota::new("q");
    quota.per_tenant.get_or_insert_default().rates = vec![QuotaRate::new(10, 86_400)];
    client.put_quota("q", &quota).await.expect("a quota");
    client
        .charge_quota("q")
        .tenant("spent")
        .cost("requests", 10)
        .send()
        .await
        .expect("a charge");

    let takes = Vec::from_iter((0..CALLS).map(|call| {
        let (tenant, cost) = match call % 10 {
            8 => ("spent".to_owned(), 1),
            9 => (call.to_string(), 11),
            cost => (call.to_string(), cost),
        };
        tokio::spawn(
            client
                .take_quota("q")
                .tenant(tenant)
                .cost("requests", cost.into())
                .send(),
        )
    }));
    for (call, take) in takes.into_iter().enumerate() {
        let result = take.await.expect("no panic");
        let result = result.map(|outcome| (outcome.is_granted(), outcome.retry_after().is_some()));
        let expected = match call % 10 {
            8 => Ok((false, true)),
            9 => Err(Some(ErrorCode::InvalidRequest)),
            _ => Ok((true, false)),
        };
        assert_eq!(
            result.map_err(|error| error.code()),
            expected,
            "call {call}"
        );
    }
    // A receipt for each take would need 15,000 bytes.
    let memory = client.memory().await.expect("the memory in use");
    assert!(memory.receipt_bytes < 5_000, "{memory:?}");
}
