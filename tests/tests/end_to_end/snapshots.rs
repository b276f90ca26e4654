//! What lies in a snapshot: a member that has it from another, or from its own disk, knows all that
//! the others know.

use std::fs;
use std::path::{Path, PathBuf};

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_api::jobs::LaunchRequest;
use fermata_api::params::Params;
use fermata_api::settings::Settings;
use fermata_client::ClientOptions;
use fermata_e2e::{Api, Cluster, DEADLINE, far_window_s, wait_for};
use serde_json::{Value, json};

/// For how long a start need not be confirmed.
const PATIENCE_S: u64 = 3_600;
/// Jobs in one request.
const BATCH_JOBS: usize = 50;

/// The event of the jobs that fill a log.
pub(crate) const FILLER: &str = "filler";

/// Purges the leader's log: what was said before lies in its snapshot alone.
pub(crate) async fn purge(cluster: &Cluster, leader: u64) {
    // On a busy machine a batch of several megabytes takes longer than the default response timeout.
    let client = cluster.client_with(ClientOptions {
        deadline: DEADLINE,
        answer_timeout: DEADLINE,
        ..ClientOptions::default()
    });
    let settings = Settings {
        params_bytes_max: PARAMS_BYTES_MAX as u64,
        // The jobs that fill the log are forgotten again; those whose ids matter have not ended.
        finished_max: 1,
        start_timeout_s: PATIENCE_S,
        ..Settings::default()
    };
    client.put_settings(&settings).await.expect("settings");
    cluster.define_event(FILLER, json!({})).await;
    let params = format!("\"{}\"", "x".repeat(PARAMS_BYTES_MAX - 2));
    let params = Params::from_json(&params).expect("a string");
    let data = &cluster.node(leader).data;
    let first = wal_files(data).remove(0);
    wait_for("the log's beginning was purged", 4 * DEADLINE, async || {
        let launch = LaunchRequest {
            event: Some(FILLER.to_owned()),
            params: Some(params.clone()),
            ..LaunchRequest::default()
        };
        // There is no server: each is aborted at once, and forgotten with the next one.
        let launched = client.launch_batch(vec![launch; BATCH_JOBS]).await;
        launched.expect("a batch");
        (!first.exists()).then_some(())
    })
    .await;
}

/// The files of a node's log, oldest first.
pub(crate) fn wal_files(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("log")).expect("the log");
    let paths = entries.map(|entry| entry.expect("listed").path());
    let mut files: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    files.sort();
    files
}

/// Something of everything that a state holds; of each thing something was deleted as well.
async fn fill(api: &Api) {
    let limits = json!([
        {"type": "job", "amount": 2, "rate": 9, "window": far_window_s(), "align": "utc"},
        {"type": "queue", "amount": 20},
        {"type": "rate", "key": "mail", "count": 9, "per_seconds": far_window_s(),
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
        let launched = api.launch_by_caller(job, event).await;
        assert_eq!(launched.status, 201, "{}", launched.json);
    }
    for job in ["active", "second"] {
        api.must_say(job, "started", &json!({"attempt": 1})).await;
    }
    api.must_say("cancelled", "cancel", &json!({})).await;
    for path in ["events", "categories", "servers", "overrides/rate:"] {
        let between = if path.ends_with(':') { "" } else { "/" };
        api.must_delete(&format!("/v1/{path}{between}deleted"))
            .await;
    }
}

/// What is told of all that.
async fn told(api: &Api) -> Vec<Value> {
    let mut told = Vec::new();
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
        let reply = api.get(&format!("/v1/{path}")).await;
        assert_eq!(reply.status, 200, "{path}: {}", reply.json);
        let mut json = reply.json;
        for field in ["expires_in_ms", "next_at"] {
            strike_out(&mut json, field);
        }
        told.push(json);
    }
    told
}

/// Takes out what changes by itself.
fn strike_out(json: &mut Value, field: &str) {
    match json {
        Value::Object(object) => {
            object.remove(field);
            object.values_mut().for_each(|it| strike_out(it, field));
        }
        Value::Array(items) => items.iter_mut().for_each(|it| strike_out(it, field)),
        _ => {}
    }
}

/// F22: an installed snapshot forgot things, or brought deleted ones back.
///
/// A member that comes late gets all from a snapshot. It is made the leader, tells the same as the
/// one before, goes on where that one was, and has the same state, digest for digest.
///
/// F07: one token made two jobs. A token that lies in a snapshot alone is still one, through the
/// leader that took the snapshot, the one that got it, and after a restart; other content under it
/// is 409.
#[tokio::test(flavor = "multi_thread")]
async fn f22_f07_a_snapshot_has_everything_and_nothing_else() {
    let mut cluster = Cluster::of(1).await;
    let api = cluster.api(1);
    // It takes a while to fill a log, on a slow machine longer than a start may.
    let patient = json!({"start_timeout_s": PATIENCE_S});
    api.must_put("/v1/settings", &patient).await;
    fill(&api).await;
    let of_active = api.get("/v1/jobs/active").await.json["launch_number"].clone();
    purge(&cluster, 1).await;
    let before = told(&api).await;

    let late = cluster.add_node().await;
    wait_for("the late one leads", DEADLINE, async || {
        let _ = cluster.client().transfer(Some(late)).await;
        let view = cluster.view(late).await?;
        (view.leader == Some(late)).then_some(())
    })
    .await;
    let api = cluster.api(late);
    let after = told(&api).await;
    let same = before.iter().zip(&after);
    for (before, after) in same.take(before.len() - 1) {
        assert_eq!(after, before);
    }
    // It goes on: what was starting is put back and starts again, a token is what it was.
    assert_eq!(
        api.standings(&["active", "starting", "waiting"]).await,
        ["active#1", "starting#2", "queued"]
    );
    let tokens_are_kept = async |api: &Api| {
        let again = api.launch_by_caller("active", "kept").await;
        assert_eq!(again.status, 201, "{}", again.json);
        assert_eq!(again.json["launch_number"], of_active);
        let other = json!({"id": "active", "event": "kept", "executor": "caller", "priority": 9});
        let other = api.post("/v1/jobs", &other).await;
        assert_eq!((other.status.as_u16(), other.code()), (409, "id_conflict"));
    };
    for node in [late, 1] {
        tokens_are_kept(&cluster.api(node)).await;
    }
    let end = json!({"attempt": 1, "code": 0});
    api.must_say("active", "completed", &end).await;
    assert_eq!(api.standing("waiting").await, "starting#1");

    cluster.same_state().await;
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
