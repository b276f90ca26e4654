//! A node that restores a snapshot, from a peer or from disk, has the same state as the others.

use std::fs;
use std::path::{Path, PathBuf};

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_api::params::Params;
use fermata_api::settings::Settings;
use fermata_client::ClientOptions;
use fermata_e2e::{Api, Cluster, DEADLINE, long_window_s, wait_for};
use serde_json::{Value, json};

/// Long enough that no start times out.
const START_TIMEOUT_S: u64 = 3_600;
/// Jobs in one request.
const BATCH_JOBS: usize = 50;

/// The event of the jobs that fill the log.
pub(crate) const FILLER: &str = "filler";

/// Fills the leader's log until it is purged, so that earlier state is only in a snapshot.
pub(crate) async fn purge_log(cluster: &Cluster, leader: u64) {
    // On a busy machine a batch of several megabytes takes longer than the default response timeout.
    let client = cluster.client_with(ClientOptions {
        deadline: DEADLINE,
        answer_timeout: DEADLINE,
        ..ClientOptions::default()
    });
    let settings = Settings {
        params_bytes_max: PARAMS_BYTES_MAX as u64,
        // Drop the filler jobs when they finish. The jobs that matter are unfinished.
        finished_max: 1,
        start_timeout_s: START_TIMEOUT_S,
        ..Settings::default()
    };
    client.put_settings(&settings).await.expect("settings");
    let no_queue = json!({"limits": [{"type": "queue", "amount": 0}]});
    cluster.define_event(FILLER, no_queue).await;
    let params = format!("\"{}\"", "x".repeat(PARAMS_BYTES_MAX - 2));
    let params = Params::from_json(&params).expect("a string");
    let data = &cluster.node(leader).data;
    let first = wal_files(data).remove(0);
    wait_for(
        "the first log segment is purged",
        4 * DEADLINE,
        async || {
            let request = client.submit(FILLER).params(params.clone()).into_launch();
            // Without a worker, each job is aborted at once and evicted by the next.
            let submitted = client.submit_batch(vec![request; BATCH_JOBS]).send().await;
            submitted.expect("a batch");
            (!first.exists()).then_some(())
        },
    )
    .await;
}

/// The files of a node's log, oldest first.
pub(crate) fn wal_files(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("log")).expect("the log");
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    let mut files: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    files.sort();
    files
}

/// Creates and deletes one of each kind of resource.
async fn populate(api: &Api) {
    let limits = json!([
        {"type": "job", "amount": 2, "rate": 9, "window": long_window_s(), "align": "utc"},
        {"type": "queue", "amount": 20},
        {"type": "rate", "key": "mail", "count": 9, "per_seconds": long_window_s(),
         "style": "sliding"},
    ]);
    let event = json!({"limits": limits, "title": "Kept"});
    for name in ["kept", "deleted"] {
        api.must_put(&format!("/v1/events/{name}"), &event).await;
        api.must_put(&format!("/v1/categories/{name}"), &json!({"limits": []}))
            .await;
        api.must_put(&format!("/v1/servers/{name}"), &json!({"groups": ["g"]}))
            .await;
        let id = format!("/v1/overrides/rate:{name}");
        api.must_put(&id, &json!({"count": 3, "note": name})).await;
    }
    api.must_put("/v1/events/plain", &json!({})).await;
    for (job, event) in [
        ("active", "kept"),
        ("second", "kept"),
        ("waiting", "kept"),
        ("cancelled", "kept"),
        ("starting", "plain"),
    ] {
        let submitted = api.submit_by_caller(job, event).await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
    }
    for job in ["active", "second"] {
        api.must_post_job(job, "started", &json!({"attempt": 1}))
            .await;
    }
    api.must_post_job("cancelled", "cancel", &json!({})).await;
    for path in ["events", "categories", "servers", "overrides/rate:"] {
        let between = if path.ends_with(':') { "" } else { "/" };
        api.must_delete(&format!("/v1/{path}{between}deleted"))
            .await;
    }
}

/// Reads everything that [`populate`] created.
async fn read_state(api: &Api) -> Vec<Value> {
    let mut read_state = Vec::new();
    for path in [
        "events",
        "categories",
        "overrides",
        "jobs/active",
        "jobs/waiting",
        "windows",
        "pools/event:kept",
        "audit",
    ] {
        let response = api.get(&format!("/v1/{path}")).await;
        assert_eq!(response.status, 200, "{path}: {}", response.json);
        let mut json = response.json;
        for field in ["expires_in_ms", "next_at"] {
            remove_field(&mut json, field);
        }
        read_state.push(json);
    }
    read_state
}

/// Removes a time-dependent field at every depth.
fn remove_field(json: &mut Value, field: &str) {
    match json {
        Value::Object(object) => {
            object.remove(field);
            object.values_mut().for_each(|it| remove_field(it, field));
        }
        Value::Array(items) => items.iter_mut().for_each(|it| remove_field(it, field)),
        _ => {}
    }
}

/// F22: an installed snapshot lost data, or brought deleted data back.
///
/// A late member installs a snapshot and becomes the leader. It returns the same data and has the
/// same digest.
///
/// F07: one idempotency key made two jobs. An id that is only in a snapshot still deduplicates on
/// both nodes and after a restart, and a different request with that id gets 409.
#[tokio::test(flavor = "multi_thread")]
async fn f22_f07_installed_snapshot_restores_the_exact_state() {
    let mut cluster = Cluster::with_nodes(1).await;
    let api = cluster.api(1);
    // On a slow machine, filling the log takes longer than the default start timeout.
    let settings = json!({"start_timeout_s": START_TIMEOUT_S});
    api.must_put("/v1/settings", &settings).await;
    populate(&api).await;
    let launch_number = api.get("/v1/jobs/active").await.json["launch_number"].clone();
    purge_log(&cluster, 1).await;
    let before = read_state(&api).await;

    let late = cluster.add_node().await;
    wait_for("the late member leads", DEADLINE, async || {
        let _ = cluster.client().transfer(Some(late)).await;
        let view = cluster.view(late).await?;
        (view.leader == Some(late)).then_some(())
    })
    .await;
    let api = cluster.api(late);
    let after = read_state(&api).await;
    let same = before.iter().zip(&after);
    for (before, after) in same.take(before.len() - 1) {
        assert_eq!(after, before);
    }
    // The takeover restarts the unconfirmed job, and ids still deduplicate.
    assert_eq!(
        api.job_statuses(&["active", "starting", "waiting"]).await,
        ["active#1", "starting#2", "queued"]
    );
    let assert_ids_deduplicate = async |api: &Api| {
        let again = api.submit_by_caller("active", "kept").await;
        assert_eq!(again.status, 201, "{}", again.json);
        assert_eq!(again.json["launch_number"], launch_number);
        let other = json!({"id": "active", "event": "kept", "executor": "caller", "priority": 9});
        let other = api.post("/v1/jobs", &other).await;
        assert_eq!((other.status.as_u16(), other.code()), (409, "id_conflict"));
    };
    for node in [late, 1] {
        assert_ids_deduplicate(&cluster.api(node)).await;
    }
    let end = json!({"attempt": 1, "code": 0});
    api.must_post_job("active", "completed", &end).await;
    assert_eq!(api.job_status("waiting").await, "starting#1");

    cluster.assert_same_state().await;
    for node in [1, late] {
        cluster.kill(node).await;
    }
    for node in [1, late] {
        cluster.start_node(node).await;
    }
    cluster.leader().await;
    let api = cluster.api(1);
    let waiting = json!({"id": "waiting", "event": "kept", "executor": "caller", "lease_s": 3_600});
    let again = api.post("/v1/jobs", &waiting).await;
    assert_eq!(again.status, 201, "{}", again.json);
    assert_eq!(api.running_and_waiting("event:kept").await, (2, 0));
}
