//! "The queue is growing. Why, whose jobs, and when will it drain?"

use fermata_api::time::Timestamp;
use fermata_e2e::{Cluster, DEADLINE, now_us, wait_for};
use serde_json::{Value, json};

use super::{first_row, items, json, run, start_worker, submit_all, text};

const SMALL_TENANTS: u64 = 80;
/// The backlog of the tenant whose name sorts last.
const FLOOD: u64 = 200;
/// The bucket refills one job's cost in this time, so no job starts during the test.
const REFILL_S: i64 = 3_600;
const ESTIMATE_ERROR_PERCENT_MAX: i64 = 20;

fn unix_ms(time: &Value) -> i64 {
    let parsed = time.as_str().and_then(Timestamp::parse);
    parsed
        .unwrap_or_else(|| panic!("{time} is no time"))
        .unix_ms()
}

#[tokio::test(flavor = "multi_thread")]
async fn growing_queue_is_explained_and_drains_as_estimated() {
    let cluster = Cluster::start().await;
    let _worker = start_worker(&cluster, "true").await;
    flood(&cluster).await;
    find_and_cancel_flood(&cluster).await;
    assert_drains_as_estimated(&cluster).await;
}

/// Leaves too few tokens for one job, and queues jobs of many tenants.
async fn flood(cluster: &Cluster) {
    let rate = format!("tokens=3000/{REFILL_S}s,burst=30000");
    text(cluster, "quota set calm --max 5").await;
    text(cluster, "quota take calm").await;
    text(
        cluster,
        &format!("quota set llm --queue 10000 --rate {rate}"),
    )
    .await;
    for event in ["summarize", "translate"] {
        cluster.define_event(event, json!({"quota": "llm"})).await;
    }
    text(cluster, "quota charge llm --cost tokens=29700").await;
    let job = |number| {
        let tenant = format!("tenant-{number}");
        json!({"event": "translate", "tenant": tenant, "cost": {"tokens": 3_000}})
    };
    submit_all(cluster, (0..SMALL_TENANTS).map(job)).await;
    let submit = "job submit summarize --tenant zeta --cost tokens=3000 --id flood";
    text(cluster, &format!("{submit} --count {FLOOD}")).await;
}

async fn find_and_cancel_flood(cluster: &Cluster) {
    let pools = text(cluster, "pool list").await;
    assert_eq!(first_row(&pools)[..2], ["cap:llm", "waiting"], "{pools}");
    let pool = text(cluster, "pool show cap:llm").await;
    for expected in ["3000 tokens", "summarize", "translate", "zeta"] {
        assert!(pool.contains(expected), "no {expected:?} in {pool}");
    }
    let tenants = text(cluster, "pool tenants cap:llm").await;
    let largest = ["zeta", &FLOOD.to_string()];
    assert_eq!(first_row(&tenants)[..2], largest, "{tenants}");

    let why = json(cluster, &format!("job why flood-{FLOOD}")).await;
    let ahead_s = (FLOOD as i64 - 1) * REFILL_S;
    let earliest_ms = unix_ms(&why["earliest_at"]);
    assert!(earliest_ms > now_us() / 1_000 + ahead_s * 1_000, "{why}");
    assert!(unix_ms(&why["estimated_at"]) >= earliest_ms, "{why}");

    // The jobs wait for tokens, not for slots.
    let useless = run(cluster, "override set cap:llm --amount 50 --for 1h").await;
    assert!(useless.stderr.contains("warning"), "{}", useless.stderr);
    text(cluster, "override clear cap:llm").await;

    let cancel = "job cancel --pool cap:llm --tenant zeta";
    let preview = text(cluster, &format!("{cancel} --dry-run")).await;
    assert!(preview.contains(&FLOOD.to_string()), "{preview}");
    text(cluster, cancel).await;
    let pool = json(cluster, "pool show cap:llm").await;
    assert_eq!(pool["waiting"], SMALL_TENANTS, "{pool}");
    assert_eq!(pool["tenants"], SMALL_TENANTS, "{pool}");
}

/// Raises the rate to ten jobs a second. All times are the cluster's.
async fn assert_drains_as_estimated(cluster: &Cluster) {
    // The unchanged burst lets a node that was late catch up.
    let faster = "--rate tokens=30000/1s,burst=30000";
    let edit = format!("quota set llm --remove-rate tokens={REFILL_S}s {faster}");
    // The command then checks each tenant's first job, which can outlast the backlog.
    text(cluster, "override set cap:llm --amount 0").await;
    text(cluster, &edit).await;
    text(cluster, "override clear cap:llm").await;
    let pool = json(cluster, "pool show cap:llm").await;
    assert_eq!(pool["flow"]["drain"], "draining", "{pool}");
    let drains_ms = unix_ms(&pool["flow"]["drains_at"]);

    let client = cluster.client();
    wait_for("the queue has drained", 2 * DEADLINE, async || {
        let usage = client.get_quota("llm").await.ok()?.usage?;
        (usage.queued == 0).then_some(())
    })
    .await;
    let jobs = items(cluster, "job list --event translate").await;
    let mut starts_ms = Vec::from_iter(jobs.iter().map(|job| unix_ms(&job["started_at"])));
    starts_ms.sort_unstable();
    assert_eq!(starts_ms.len() as u64, SMALL_TENANTS);
    let (first_ms, last_ms) = (starts_ms[0], starts_ms[starts_ms.len() - 1]);
    let (estimated_ms, actual_ms) = (drains_ms - first_ms, last_ms - first_ms);
    println!("estimated {estimated_ms} ms, took {actual_ms} ms");
    let error_ms = (estimated_ms - actual_ms).abs();
    assert!(100 * error_ms <= ESTIMATE_ERROR_PERCENT_MAX * actual_ms);
}
