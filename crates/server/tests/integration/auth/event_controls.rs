//! What keys may do and see of promotions, pauses, results and event filters.

use super::*;

#[tokio::test]
async fn promotion_obeys_ownership_and_priority_max() {
    let node = secured().await;
    let capped = json!({"role": "submitter", "priority_max": 5});
    let owner = node.create_key("owner", capped).await;
    let other = node.create_key("other", json!({"role": "submitter"})).await;
    let queued = json!({"limits": [{"type": "queue", "amount": 9}]});
    node.expect(200, ROOT, "PUT /v1/events/e", queued).await;
    let urgent = json!({"event": "e", "priority": 50});
    node.expect(201, ROOT, "POST /v1/jobs", urgent).await;
    node.expect(
        201,
        &owner,
        "POST /v1/jobs",
        json!({"id": "j", "event": "e"}),
    )
    .await;

    let promote = "POST /v1/jobs/j/promote";
    node.expect(403, &other, promote, json!({})).await;
    let denied = node
        .expect(403, &owner, promote, json!({"priority": 6}))
        .await;
    assert_eq!(denied["field"], "priority");
    assert_eq!(
        node.expect(200, &owner, promote, json!({})).await["priority"],
        5
    );
    assert_eq!(
        node.expect(200, ROOT, promote, json!({})).await["priority"],
        50
    );
}

#[tokio::test]
async fn own_reader_sees_its_pauses_without_authors_and_no_results() {
    let node = secured().await;
    for event in ["mine", "theirs"] {
        node.expect(200, ROOT, &format!("PUT /v1/events/{event}"), json!({}))
            .await;
    }
    let request = json!({"id": "secret", "event": "mine", "executor": "caller", "confirm": true});
    node.expect(201, ROOT, "POST /v1/jobs", request).await;
    let failure = json!({"attempt": 1, "code": 1, "description": "no password"});
    node.expect(200, ROOT, "POST /v1/jobs/secret/completed", failure)
        .await;
    for event in ["mine", "theirs"] {
        node.expect(200, ROOT, &format!("PUT /v1/pauses/{event}"), json!({}))
            .await;
    }
    let own = json!({"role": "submitter", "read": "own", "events": ["mine"]});
    let key = node.create_key("team", own).await;
    node.expect(403, &key, "DELETE /v1/pauses/mine", json!({}))
        .await;
    node.expect(404, &key, "GET /v1/events/theirs/results", json!({}))
        .await;
    for (path, hidden) in [
        ("pauses", "theirs"),
        ("pauses", "author"),
        ("events/mine?status=true", "author"),
        ("events?status=true", "secret"),
        ("events/mine/results", "secret"),
        ("events?condition=true", "secret"),
        ("events?condition=true", "password"),
        ("events?condition=true", "bootstrap"),
    ] {
        for (key, is_shown) in [(&*key, false), (ROOT, true)] {
            let body = node
                .expect(200, key, &format!("GET /v1/{path}"), json!({}))
                .await;
            assert_eq!(
                body.to_string().contains(hidden),
                is_shown,
                "{path}: {body}"
            );
        }
    }
    let pauses = node.expect(200, &key, "GET /v1/pauses", json!({})).await;
    assert_eq!(pauses["items"][0]["id"], "event:mine");
}

#[tokio::test]
async fn worker_key_keeps_the_filter_of_an_admin() {
    let node = secured().await;
    let worker = node.create_key("w", json!({"role": "worker"})).await;
    let worker_id = json!({"groups": ["main"], "events": ["stock"]});
    node.expect(200, ROOT, "PUT /v1/servers/s1", worker_id)
        .await;
    for (body, events) in [
        (json!({}), "stock"),
        (json!({"events": ["mail"]}), "(none)"),
        (json!({"events": ["mail", "stock"]}), "stock"),
        (json!({"events": []}), "stock"),
    ] {
        let stored = node.expect(200, &worker, "PUT /v1/servers/s1", body).await;
        assert_eq!(stored["events"], json!([events]));
        assert_eq!(stored["admin_events"], json!(["stock"]));
        // An admin's edit of what it has read changes neither list.
        let edited = node.expect(200, ROOT, "PUT /v1/servers/s1", stored).await;
        assert_eq!(edited["events"], json!([events]));
    }
}

#[tokio::test]
async fn isolated_worker_dedicates_only_its_teams_events() {
    let node = secured().await;
    for (event, body) in [("ours", json!({"owner": "team"})), ("theirs", json!({}))] {
        node.expect(200, ROOT, &format!("PUT /v1/events/{event}"), body)
            .await;
    }
    let isolated = json!({"role": "worker", "read": "own", "owner": "team"});
    let worker = node.create_key("w", isolated).await;
    let worker_id = json!({"events": ["ours", "theirs", "later"]});
    node.expect(200, &worker, "PUT /v1/servers/s1", worker_id)
        .await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, &worker, "POST /v1/servers/s1/poll", poll)
        .await;
    node.expect(200, ROOT, "PUT /v1/events/later", json!({}))
        .await;
    for (event, is_dedicated) in [("ours", true), ("theirs", false), ("later", false)] {
        let request = format!("GET /v1/events/{event}?status=true");
        let shown = node.expect(200, ROOT, &request, json!({})).await;
        assert_eq!(shown.get("dedicated").is_some(), is_dedicated, "{event}");
    }
    node.expect(403, &worker, "POST /v1/events/ours/release", json!({}))
        .await;
}
