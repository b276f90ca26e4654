//! The requests that every leader must serve, whichever versions its followers run.

use fermata_e2e::{Cluster, DEADLINE, now_us, wait_for};
use http::Method;
use serde_json::{Value, json};

use crate::load::{self, Load};
use crate::nodes::{self, NODES};
use crate::version::Version::{self, Current, Released};

/// Format 1 hashes the escaped note into the digest, so both versions must escape it alike:
/// quotes, control, combining, emoji, format, unassigned and private-use characters.
pub(crate) const NOTE: &str =
    "\"a\" 'b' \\ \t\n\u{1b}\u{7f} e\u{301} é \u{1f980}\u{200d}\u{fe0f} \u{378}\u{e000}\u{10ffff}";

/// Makes `leader` the leader, then checks the load, admin edits and both CLIs against it.
pub(crate) async fn check_leader(cluster: &Cluster, load: &mut Load, leader: u64) {
    nodes::with_leader(cluster, leader, async || {
        for id in NODES {
            edit_through(cluster, id).await;
        }
        let follower = leader % 3 + 1;
        run_cli(Released, cluster.node(follower).url()).await;
        run_cli(Current, cluster.node(follower).url()).await;
        load.wait_for_progress().await;
    })
    .await;
    wait_for("all nodes have the same audit log", DEADLINE, async || {
        let mut pages = Vec::new();
        for id in NODES {
            pages.push(
                send(
                    cluster,
                    id,
                    Method::GET,
                    "/v1/audit?consistency=stale",
                    None,
                )
                .await,
            );
        }
        pages.iter().all(|page| *page == pages[0]).then_some(())
    })
    .await;
}

/// Sends an idempotent request to one node, retrying during elections. It uses plain HTTP because
/// the client library would switch to the leader and bypass forwarding.
pub(crate) async fn send(
    cluster: &Cluster,
    id: u64,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Value {
    let what = format!("{method} {path} on node {id}");
    let response = wait_for(&what, DEADLINE, async || {
        let mut request = cluster
            .http()
            .request(method.clone(), &cluster.url(id, path));
        if let Some(body) = body {
            request = request.json(body);
        }
        let response = request.send().await;
        (!matches!(
            response.code(),
            "no_leader" | "not_leader" | "unknown_outcome"
        ))
        .then_some(response)
    })
    .await;
    assert!(response.status.is_success(), "{what}: {}", response.json);
    response.json
}

async fn edit_through(cluster: &Cluster, id: u64) {
    let paused = "/v1/overrides/cap:paused";
    for path in [paused, "/v1/windows/cap:paused", "/v1/stats"] {
        send(cluster, id, Method::DELETE, path, None).await;
    }
    let mut settings = send(cluster, id, Method::GET, "/v1/settings", None).await;
    settings
        .as_object_mut()
        .expect("an object")
        .remove("revision");
    settings["retention_s"] = json!(3_600 + id);
    let note = format!("{NOTE} {}", now_us());
    let limits = json!([
        {"type": "job", "amount": id, "rate": 5, "window": 60, "cap_key": "paused"},
        {"type": "queue", "amount": 1_000},
        {"type": "rate", "key": "mail", "count": 9, "per_seconds": 60, "style": "sliding"},
        {"type": "time", "duration": 60},
        {"type": "retry", "amount": 2, "duration": 5},
    ]);
    let event =
        json!({"title": NOTE, "targets": ["offline"], "limits": limits, "inherit_rates": false});
    let sizes = json!({"amount": 0, "note": note, "count": 10_000_000_000_u64});
    for (path, body) in [
        ("/v1/settings", settings),
        ("/v1/categories/edited", json!({"title": "plain"})),
        ("/v1/categories/edited", json!({"title": NOTE})),
        ("/v1/servers/offline", json!({"max_jobs": id})),
        ("/v1/events/paused", event),
        (paused, sizes),
    ] {
        send(cluster, id, Method::PUT, path, Some(&body)).await;
    }
    let stored = send(cluster, id, Method::GET, paused, None).await;
    assert_eq!(stored["override"]["note"], note);
}

/// Runs every read command, and the writes that give them something to show.
async fn run_cli(version: Version, url: String) {
    let urls = [url];
    let job = format!("cli-{}", now_us());
    for (line, expected) in [
        ("job submit paused --dry-run", "queued"),
        ("job submit paused --id JOB", "queued"),
        ("job list --state queued --event paused", &job),
        ("job show JOB", "cap:paused"),
        ("job why JOB", "cap:paused"),
        ("job watch job-1", "complete"),
        ("event list", "paused"),
        ("event show paused", "mail"),
        ("quota show llm", "gold"),
        ("export", "gold"),
        ("pool list", "cap:paused"),
        ("pool show cap:paused", "cap:paused"),
        ("pool windows", load::EXEC_KEY),
        ("override set rate:mail --count 3 --for 2h", "rate:mail"),
        ("override list", "rate:mail"),
        ("server list", load::WORKERS[0]),
        ("cluster status", "follower"),
        ("audit --limit 1000", "rate:mail"),
        ("job cancel JOB", &job),
    ] {
        let line = line.replace("JOB", &job);
        let args: Vec<&str> = line.split(' ').collect();
        let output = version
            .run(&urls, &args)
            .await
            .expect("the command succeeds");
        assert!(output.contains(expected), "{version:?} `{line}`: {output}");
    }
}
