//! Skewed clocks, clock steps and time zones.

use fermata_api::cluster::WarningCode;
use fermata_api::time::Timestamp;
use fermata_e2e::clock::WallClock;
use fermata_e2e::{Api, Cluster, ClusterOptions, DEADLINE, Host, long_window_s, now_us, wait_for};
use serde_json::{Value, json};

const DAY_S: i64 = 86_400;
const HOUR_S: i64 = 3_600;

/// Starts one node per zone, each with its own clock offset.
async fn start_in_zones(zones: &[&str], ahead_s: &[i64]) -> (Cluster, Vec<WallClock>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let address = Host::loopback().address;
    let mut clocks = Vec::new();
    let hosts = zones.iter().zip(ahead_s).enumerate();
    let hosts = hosts.map(|(at, (zone, ahead_s))| {
        let clock = WallClock::new(directory.path(), &format!("node-{}", at + 1));
        clock.set(*ahead_s);
        let mut environment = clock.environment();
        environment.push(("FERMATA_TIME_ZONE".to_owned(), (*zone).to_owned()));
        clocks.push(clock);
        Host {
            address,
            namespace: None,
            environment,
        }
    });
    let options = ClusterOptions {
        nodes: zones.len() as u64,
        hosts: hosts.collect(),
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_in(directory, options).await;
    (cluster, clocks)
}

/// Makes a node the leader.
async fn make_leader(cluster: &Cluster, node: u64) {
    wait_for(&format!("node {node} leads"), DEADLINE, async || {
        let _ = cluster.client().transfer(Some(node)).await;
        let view = cluster.view(node).await?;
        (view.leader == Some(node)).then_some(())
    })
    .await;
    cluster.leader().await;
}

/// F17: replicas read their own clocks while applying.
///
/// The nodes are in three zones, with clocks up to 5 s apart. Each leads in turn and opens every
/// kind of window, and all end with the same digest.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs faketime"]
async fn f17_skewed_clocks_and_zones_give_the_same_state() {
    let zones = ["Australia/Lord_Howe", "Asia/Kathmandu", "America/St_Johns"];
    let (cluster, _clocks) = start_in_zones(&zones, &[-2, 0, 3]).await;
    let kinds = [
        json!({"type": "job", "amount": 3, "rate": 2, "window": 1}),
        json!({"type": "job", "rate": 20, "window": 60}),
        json!({"type": "job", "rate": 20, "window": 3_600}),
        json!({"type": "job", "rate": 20, "window": 86_400}),
        json!({"type": "job", "rate": 20, "window": 7, "style": "sliding"}),
        json!({"type": "job", "rate": 20, "window": 7, "style": "token_bucket"}),
    ];
    for (at, kind) in kinds.iter().enumerate() {
        let limits = json!([kind, {"type": "queue", "amount": 100}]);
        cluster
            .define_event(&format!("kind-{at}"), json!({"limits": limits}))
            .await;
    }
    for leader in [1, 2, 3] {
        make_leader(&cluster, leader).await;
        let api = cluster.api(leader);
        for at in 0..kinds.len() {
            for number in 0..3 {
                let id = format!("job-{leader}-{at}-{number}");
                let submitted = api.submit_by_caller(&id, &format!("kind-{at}")).await;
                assert_eq!(submitted.status, 201, "{}", submitted.json);
            }
            let delayed =
                json!({"event": format!("kind-{at}"), "executor": "caller", "delay_s": 1});
            assert_eq!(api.post("/v1/jobs", &delayed).await.status, 201);
        }
    }
    let applied = async |node: u64| {
        let view = cluster.view(node).await?;
        let all = view.nodes.iter().map(|node| node.applied);
        let all: Vec<Option<u64>> = all.collect();
        let are_equal = all.iter().all(|it| it.is_some() && *it == all[0]);
        are_equal.then_some(())
    };
    // Wait until the log is idle. A delayed job is not yet in a queue, and adds an entry when it is
    // due.
    wait_for("the cluster is idle", DEADLINE, async || {
        let delayed = cluster.api(1).get("/v1/jobs?state=delayed").await;
        if delayed.json["items"] != json!([]) {
            return None;
        }
        for at in 0..kinds.len() {
            let (_, waiting) = cluster
                .api(1)
                .running_and_waiting(&format!("event:kind-{at}"))
                .await;
            if at > 0 && waiting > 0 {
                return None;
            }
        }
        applied(1).await
    })
    .await;
    cluster.assert_same_state().await;
}

/// Submits a job and completes it if it starts. Returns the HTTP status of the submission.
async fn run(api: &Api, job: &str, event: &str) -> u16 {
    let submitted = api.submit_by_caller(job, event).await;
    if submitted.status == 201 {
        end(api, job).await;
    }
    submitted.status.as_u16()
}

/// Confirms and completes a starting job.
async fn end(api: &Api, job: &str) {
    api.must_post_job(job, "started", &json!({"attempt": 1}))
        .await;
    let end = json!({"attempt": 1, "code": 0});
    api.must_post_job(job, "completed", &end).await;
}

/// F18: a clock step froze or doubled limits.
///
/// The leader's clock steps back an hour, ahead a day and back, and then a node that is 90 s behind
/// takes over. The long window stays exhausted, and one-second windows keep expiring. When all
/// clocks step ahead a day and back, the cluster is degraded until its time is set.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs faketime"]
async fn f18_clock_steps_neither_double_nor_freeze_limits() {
    let (cluster, clocks) = start_in_zones(&["UTC"; 3], &[0; 3]).await;
    let quota = json!([{"type": "job", "rate": 3, "window": long_window_s(), "align": "utc"}]);
    let event = |limits: Value| json!({"limits": limits});
    cluster.define_event("quota", event(quota)).await;
    let ticking = json!([
        {"type": "job", "rate": 1, "window": 1, "align": "utc"},
        {"type": "queue", "amount": 1_000},
    ]);
    cluster.define_event("ticking", event(ticking)).await;
    let set = |leader: u64, ahead_s: i64| {
        let at = usize::try_from(leader).expect("a small id") - 1;
        clocks[at].set(ahead_s);
    };
    let leader = cluster.leader().await;
    let api = cluster.api(leader);
    for number in 0..3 {
        let job = format!("quota-{number}");
        assert_eq!(run(&api, &job, "quota").await, 201);
    }
    let mut round = 0;
    let mut assert_limits_hold = async |api: &Api, what: &str| {
        round += 1;
        // The rate is one per second, so the second job needs a new window.
        for half in ["a", "b"] {
            let job = format!("tick-{round}-{half}");
            let submitted = api.submit_by_caller(&job, "ticking").await;
            assert_eq!(submitted.status, 201, "{what}: {}", submitted.json);
            wait_for(&format!("{what}: {job} starts"), DEADLINE, async || {
                (api.job_status(&job).await == "starting#1").then_some(())
            })
            .await;
            end(api, &job).await;
        }
        let job = format!("quota-again-{round}");
        assert_eq!(run(api, &job, "quota").await, 429, "{what}");
        assert_eq!(api.quota_used("event:quota").await, 3, "{what}");
    };
    for ahead_s in [-HOUR_S, 0, DAY_S, 0] {
        set(leader, ahead_s);
        assert_limits_hold(&api, &format!("the leader's clock is {ahead_s} s ahead")).await;
    }
    let next = 1 + leader % 3;
    set(next, -90);
    make_leader(&cluster, next).await;
    let api = cluster.api(next);
    assert_limits_hold(&api, "the new leader's clock is 90 s behind").await;
    // The skew warnings about the new leader that a node reports.
    let skews = async |seen_by: u64| {
        wait_for("the skew is shown", DEADLINE, async || {
            let view = cluster.view(seen_by).await?;
            let warnings = view.warnings.into_iter();
            let skews = warnings.filter(|it| it.code == WarningCode::ClockSkew && it.node == next);
            let shown = skews.map(|it| it.detail).collect::<Vec<_>>();
            (!shown.is_empty()).then_some(shown)
        })
        .await
    };
    let shown = skews(leader).await;
    assert_eq!(shown.len(), 1, "{shown:?}");
    set(next, 0);

    // Only an operator makes the cluster follow a day's step at once.
    let client = cluster.client();
    (1..=3).for_each(|node| set(node, DAY_S));
    cluster
        .wait_for_health(&[1, 2, 3], "degraded", "set-time")
        .await;
    assert_limits_hold(&api, "all clocks are a day ahead").await;
    client.set_cluster_time().await.expect("the time is set");
    for job in ["t-1", "t-2", "t-3"] {
        assert_eq!(run(&api, job, "quota").await, 201);
    }
    (1..=3).for_each(|node| set(node, 0));
    cluster
        .wait_for_health(&[1, 2, 3], "degraded", "set-time")
        .await;
    assert_limits_hold(&api, "cluster time is a day ahead").await;
    client.set_cluster_time().await.expect("the time is set");
    make_leader(&cluster, leader).await;
    assert_limits_hold(&api, "cluster time was set back").await;
    cluster.wait_for_health(&[1, 2, 3], "healthy", "").await;
}

/// A year's gap is ignored. Shorter ones pass as downtime, so the time must be set back. The month then
/// has every take again, because the ledger outlasts the gap.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs faketime"]
async fn lone_node_recovers_from_booting_with_a_wrong_date() {
    const QUOTA: &str = "/v1/quotas/vendor";
    let today: Timestamp =
        serde_json::from_value(json!("2026-03-10T12:10:00Z")).expect("a timestamp");
    let right_s = (today.unix_us() - now_us()) / 1_000_000;
    let (mut cluster, clocks) = start_in_zones(&["UTC"], &[right_s]).await;
    let (api, rates) = (cluster.api(1), json!([{"count": 100, "period": "month"}]));
    api.must_put(
        QUOTA,
        &json!({"rates": rates, "per_tenant": {"rates": rates}}),
    )
    .await;
    let take = async || {
        let taken = api
            .post(&format!("{QUOTA}/take"), &json!({"tenant": "a"}))
            .await;
        assert_eq!(taken.status, 200, "{}", taken.json);
    };
    take().await;
    for (wrong_s, needs_setting, expected) in [
        (365 * DAY_S, false, 3),
        (25 * DAY_S, true, 5),
        (90 * DAY_S, true, 7),
    ] {
        for ahead_s in [wrong_s, 0] {
            cluster.stop(1).await;
            clocks[0].set(right_s + ahead_s);
            cluster.start_node(1).await;
            take().await;
        }
        if needs_setting {
            cluster
                .wait_for_health(&[1], "degraded", "cluster time is 2026-0")
                .await;
            cluster
                .client()
                .set_cluster_time()
                .await
                .expect("the time is set");
        }
        cluster.wait_for_health(&[1], "healthy", "").await;
        let quota = api.get(QUOTA).await.json;
        let tenant = api.get(&format!("{QUOTA}/tenants")).await.json;
        for rate in [&quota["usage"]["rates"][0], &tenant["items"][0]["rates"][0]] {
            assert_eq!(rate["used"], expected, "{quota} {tenant}");
            assert_eq!(rate["resets_at"], "2026-04-01T00:00:00.000Z");
        }
        let history = api.get("/v1/usage/cap:vendor?by=tenant").await.json;
        assert_eq!(history["tenants"][0]["starts"], expected, "{history}");
        assert_eq!(history["total"]["starts"], expected, "{history}");
    }
}

#[tokio::test]
#[ignore = "needs faketime"]
async fn every_node_reports_a_start_with_a_date_far_ahead() {
    let (mut cluster, clocks) = start_in_zones(&["UTC"; 3], &[0; 3]).await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    clocks.iter().for_each(|clock| clock.set(60 * DAY_S));
    for node in 1..=3 {
        cluster.start_node(node).await;
    }
    let names_gap = |text: &str| text.contains("by 60.0 days") && text.contains("set-time");
    for node in 1..=3 {
        wait_for("the status names the gap", DEADLINE, async || {
            let warnings = cluster.view(node).await?.warnings;
            warnings.into_iter().find(|it| names_gap(&it.detail))
        })
        .await;
    }
    assert!(
        cluster
            .nodes()
            .iter()
            .any(|it| names_gap(&it.process().output()))
    );
}

/// The time, the leader's zone, the window length and the expected end.
const BOUNDARIES: &[(&str, &str, u64, &str)] = &[
    // Offsets of 30 and 45 minutes.
    (
        "2026-03-02T12:10:00Z",
        "Asia/Kolkata",
        3_600,
        "2026-03-02T12:30:00.000Z",
    ),
    (
        "2026-03-02T12:10:00Z",
        "Asia/Kathmandu",
        3_600,
        "2026-03-02T12:15:00.000Z",
    ),
    (
        "2026-03-02T12:10:00Z",
        "Asia/Kolkata",
        DAY_S as u64,
        "2026-03-02T18:30:00.000Z",
    ),
    // A day of 23 hours, and one of 25.
    (
        "2026-03-08T06:00:00Z",
        "America/New_York",
        DAY_S as u64,
        "2026-03-09T04:00:00.000Z",
    ),
    (
        "2026-11-01T05:00:00Z",
        "America/New_York",
        DAY_S as u64,
        "2026-11-02T05:00:00.000Z",
    ),
    // A 30-minute daylight saving change makes an hour last 90 minutes.
    (
        "2026-04-04T14:10:00Z",
        "Australia/Lord_Howe",
        3_600,
        "2026-04-04T15:30:00.000Z",
    ),
];

/// F19: hour and day windows were wrong in half-hour zones and on daylight saving days.
///
/// The calendar's own tests cover every kind of boundary.
#[tokio::test]
#[ignore = "needs faketime"]
async fn f19_windows_end_at_local_boundaries() {
    for (at, zone, window_s, ends) in BOUNDARIES {
        let at: Timestamp = serde_json::from_value(json!(at)).expect("a timestamp");
        let ahead_s = (at.unix_us() - now_us()) / 1_000_000;
        let (cluster, _clocks) = start_in_zones(&[zone], &[ahead_s]).await;
        let limits = json!([{"type": "job", "rate": 5, "window": window_s}]);
        cluster
            .define_event("local", json!({"limits": limits}))
            .await;
        let api = cluster.api(1);
        let submitted = api.submit_by_caller("first", "local").await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
        let windows = api.get("/v1/windows").await.json;
        let shown = &windows["items"][0]["expires_at"];
        assert_eq!(*shown, json!(ends), "{window_s} s in {zone}");
    }
}
