//! Schedules and notifications over HTTP (S198–S203). The tests set the cluster's time instead of waiting.

use fermata_api::time::Timestamp;
use fermata_pool::command::{Command, TimeChange};
use fermata_pool::time::{Instant, Stamp};
use serde_json::{Value, json};

use crate::event_controls::submit;
use crate::harness::{self, Node};

const DAY_S: u64 = 86_400;
const STATUS: &str = "/v1/events/stock?status=true";

/// Moves the cluster's time to a second after the next run of `stock`, and then this much further.
pub(crate) async fn pass_next_run(node: &Node, more_s: u64) -> Instant {
    let next = || {
        node.replica
            .read(|state| state.schedule_state("stock")?.check_at)
    };
    let due = harness::until("the next run is known", async || {
        next().filter(|at| *at > node.replica.now())
    })
    .await;
    let change = TimeChange::new(Stamp::utc(due.plus_s(1 + more_s)), Vec::new());
    let set = Command::SetTime(Box::new(change));
    node.replica.propose(set).await.expect("a leader");
    due
}

/// A daily schedule that is half a day away, so that no test meets its due time by chance.
pub(crate) fn daily(node: &Node) -> String {
    let hour = node.replica.now().us() / 3_600_000_000 + 12;
    format!("0 {} * * *", hour % 24)
}

async fn jobs_of(node: &Node, event: &str) -> Vec<Value> {
    let has_items = |page: &Value| page["items"][0].is_object();
    let page = node
        .until(&format!("/v1/jobs?event={event}"), has_items)
        .await;
    page["items"].as_array().expect("a page").clone()
}

#[tokio::test]
async fn omitted_field_is_kept_and_null_removes_it() {
    let node = harness::single_node().await;
    let fields = ["schedule", "time_zone", "notify", "owner", "tenant"];
    let put = async |body: Value| {
        let stored = node.call(200, "PUT /v1/events/stock", body).await;
        json!(fields.map(|field| stored.get(field)))
    };
    let all = json!({"schedule": " 0  2 * * *", "time_zone": "asia/tokyo", "notify": "alert",
        "owner": "sales", "tenant": "acme"});
    let expected = json!([["0 2 * * *"], "Asia/Tokyo", "alert", "sales", "acme"]);
    assert_eq!(put(all).await, expected);
    assert_eq!(put(json!({"max": 1})).await, expected);
    let next = &node.get(STATUS).await.json()["schedule_status"]["next_runs"];
    assert!(
        next[2].as_str().unwrap().ends_with("T02:00:00+09:00"),
        "{next}"
    );
    let nulls = Value::from_iter(fields.map(|field| (field, Value::Null)));
    assert_eq!(put(nulls).await, json!([null, null, null, null, null]));
    let audit = node.get("/v1/audit").await.json();
    let removed = "changed: max, schedule, time_zone, notify, owner, tenant";
    assert_eq!(
        [0, 1].map(|at| &audit["items"][at]["change"]),
        [removed, "changed: max"]
    );
}

#[tokio::test]
async fn invalid_schedule_names_its_field() {
    let node = harness::single_node().await;
    for (body, field, text) in [
        (
            json!({"schedule": ["@daily", "0 2 30 2 *"]}),
            "schedule[1]",
            "matches no date",
        ),
        (json!({"schedule": ""}), "schedule[0]", "too few fields"),
        (json!({"schedule": 5}), "schedule", "a cron expression"),
        (
            json!({"schedule": vec!["@daily"; 9]}),
            "schedule",
            "at most 8",
        ),
        (
            json!({"schedule": "@daily", "type": "workflow"}),
            "schedule",
            "workflow",
        ),
        (json!({"time_zone": "Berlin"}), "time_zone", "Europe/Berlin"),
        (json!({"notify": "stock"}), "notify", "another event"),
    ] {
        let problem = node.call(400, "PUT /v1/events/stock", body).await;
        assert_eq!(problem["field"], field, "{problem}");
        assert!(
            problem["detail"].as_str().unwrap().contains(text),
            "{problem}"
        );
    }
    node.call(404, "GET /v1/events/stock", json!({})).await;
}

#[tokio::test]
async fn outage_makes_one_job_and_a_notification_of_the_missed_runs() {
    let node = harness::single_node().await;
    node.call(
        200,
        "PUT /v1/events/alert",
        json!({"params": {"to": "ops"}}),
    )
    .await;
    let stock = json!({"schedule": daily(&node), "notify": "alert", "params": {"n": 1}});
    node.call(200, "PUT /v1/events/stock", stock).await;
    let first = pass_next_run(&node, 2 * DAY_S).await;
    let days =
        [0, 1, 2].map(|day| Timestamp::from_unix_us_rounded_up(first.plus_s(day * DAY_S).us()));

    let jobs = jobs_of(&node, "stock").await;
    assert_eq!(
        json!([jobs.len(), jobs[0]["state"], jobs[0]["scheduled_at"]]),
        json!([1, "queued", days[2]])
    );
    let alert = jobs_of(&node, "alert").await[0]["id"].clone();
    let alert = node
        .get(&format!("/v1/jobs/{}", alert.as_str().unwrap()))
        .await
        .json();
    let (params, told) = (&alert["params"], &alert["params"]["notification"]);
    assert_eq!(
        json!([params["to"], told["count"], told["events"]]),
        json!(["ops", 2, ["stock"]])
    );
    assert_eq!(
        json!([told["cases"][1]["kind"], told["cases"][1]["scheduled_at"]]),
        json!(["missed", days[0]])
    );

    pass_next_run(&node, 0).await;
    let stock = node
        .until(STATUS, |it| it["schedule_status"]["missed"] == 3)
        .await;
    assert_eq!(stock["schedule_status"]["not_run"][0]["job"], jobs[0]["id"]);
    assert_eq!(stock["unreported"], 3);
    let metrics = String::from_utf8(node.get("/metrics").await.bytes.into()).unwrap();
    for line in [
        "fermata_scheduled_runs_total{result=\"missed\"} 3\n",
        "fermata_scheduled_runs_total{result=\"submitted\"} 1\n",
        "fermata_scheduled_run_last_missed_timestamp_seconds 1",
        "fermata_scheduled_job_overdue_seconds ",
    ] {
        assert!(metrics.contains(line), "{line}");
    }
}

#[tokio::test]
async fn date_that_jumps_by_years_still_runs_the_latest_minute() {
    let node = harness::single_node().await;
    // Every minute of an hour that is half a day away, since a run before the jump would also count as missed.
    let schedule = daily(&node).replacen('0', "*", 1);
    node.call(200, "PUT /v1/events/stock", json!({"schedule": schedule}))
        .await;
    pass_next_run(&node, 3_650 * DAY_S).await;
    let has_jumped = |it: &Value| it["schedule_status"]["missed"] == 99_999;
    node.until(STATUS, has_jumped).await;
    let watermark = node
        .replica
        .read(|state| state.schedule_state("stock").unwrap().watermark);
    assert!(watermark.plus_s(120) > node.replica.now());
}

#[tokio::test]
async fn failure_is_reported_with_its_error() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/events/alert", json!({})).await;
    node.call(200, "PUT /v1/events/stock", json!({"notify": "alert"}))
        .await;
    submit(&node, "j", json!({"event": "stock"})).await;
    let coloured = "\u{1b}]never ended\n\u{1b}[1;31mError:\u{1b}[0m no stock\n\u{1b}[0m\n";
    let result = json!({"attempt": 1, "code": 3, "description": coloured});
    let job = node.call(200, "POST /v1/jobs/j/completed", result).await;
    assert_eq!(job["state"], "complete");
    let alert = jobs_of(&node, "alert").await[0]["id"].clone();
    let alert = node
        .get(&format!("/v1/jobs/{}", alert.as_str().unwrap()))
        .await
        .json();
    assert_eq!(
        alert["params"]["notification"]["message"],
        "job j of stock failed: Error: no stock"
    );
}

#[tokio::test]
async fn saving_warns_of_settings_that_cannot_work() {
    let node = harness::single_node().await;
    let warnings = async |id: &str, body: Value| {
        let stored = node.call(200, &format!("PUT /v1/events/{id}"), body).await;
        stored["warnings"].to_string()
    };
    assert!(
        warnings("stock", json!({"notify": "alert"}))
            .await
            .contains("does not exist")
    );
    assert!(
        warnings("alert", json!({"enabled": false}))
            .await
            .contains("is disabled")
    );
    node.call(200, "PUT /v1/servers/mailer", json!({"events": ["alert"]}))
        .await;
    assert_eq!(
        warnings("alert", json!({"enabled": true, "tenant": "ops"})).await,
        "null"
    );
    node.call(200, "PUT /v1/servers/any", json!({})).await;
    assert!(
        warnings("stock", json!({}))
            .await
            .contains("has no --event")
    );
    assert_eq!(
        warnings("alert", json!({"targets": ["mailer"]})).await,
        "null"
    );
    let unused = warnings(
        "e",
        json!({"time_zone": "UTC", "owner": "x", "tenant": "y"}),
    )
    .await;
    for text in [
        "time_zone has no effect",
        "owner has no effect",
        "no API key",
    ] {
        assert!(unused.contains(text), "{unused}");
    }
}

#[tokio::test]
async fn step_is_offered_its_due_time_in_the_zone_of_its_workflow() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/events/load", json!({})).await;
    let stock = json!({"type": "workflow", "run": "cluster", "nodes": [{"id": "n", "event": "load"}],
        "schedule": "0 0 1 7 *", "time_zone": "Europe/Berlin"});
    node.call(200, "PUT /v1/events/stock", stock).await;
    pass_next_run(&node, 0).await;
    jobs_of(&node, "load").await;
    node.call(200, "PUT /v1/servers/w", json!({})).await;
    let poll = json!({"incarnation": 1, "number": 1, "holds": [], "wait_ms": 0});
    let response = node.call(200, "POST /v1/servers/w/poll", poll).await;
    let time = |field: &str| response["launches"][0][field].as_str().unwrap()[4..].to_owned();
    assert_eq!(time("scheduled_at"), "-06-30T22:00:00.000Z");
    assert_eq!(time("scheduled_at_local"), "-07-01T00:00:00+02:00");

    pass_next_run(&node, 0).await;
    let not_run = |event: &Value| event["schedule_status"]["not_run"][0]["message"].clone();
    let message = not_run(&node.until(STATUS, |it| not_run(it).is_string()).await).to_string();
    assert!(message.contains("-07-01T00:00:00+02:00 was"), "{message}");
}
