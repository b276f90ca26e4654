//! Pausing and resuming (S183), and overrides that replace others.

use serde_json::{Value, json};

use crate::event_controls::{finish, job, submit, with_stock};
use crate::harness::Node;

async fn resume(node: &Node, target: &str) -> Value {
    let response = node.delete(&format!("/v1/pauses/{target}")).await;
    assert_eq!(response.status, 200, "{}", response.json());
    response.json()
}

#[tokio::test]
async fn only_a_resume_lifts_a_pause() {
    let node = with_stock(None).await;
    let pause = node
        .call(200, "PUT /v1/pauses/vendor", json!({"note": "incident 7"}))
        .await;
    let fields = json!(["id", "quota", "note", "until"].map(|it| &pause[it]));
    assert_eq!(fields, json!(["cap:vendor", "vendor", "incident 7", null]));
    let shorter = node
        .call(
            200,
            "PUT /v1/pauses/vendor",
            json!({"for_s": 60, "note": "deploy"}),
        )
        .await;
    assert_eq!(shorter.get("until"), None);
    let warning = shorter["warnings"][0].as_str().unwrap();
    assert!(warning.contains("lasts longer") && warning.contains("incident 7"));
    assert_eq!(node.get("/v1/pauses").await.json()["items"], json!([pause]));

    submit(&node, "a", json!({"event": "stock"})).await;
    node.call(200, "POST /v1/quotas/vendor/overrides", json!({"max": 9}))
        .await;
    for path in ["overrides", "backoff"] {
        assert_eq!(
            node.delete(&format!("/v1/quotas/vendor/{path}"))
                .await
                .status,
            204
        );
    }
    let why = node.get("/v1/jobs/a/why").await.json();
    assert_eq!(
        json!([why["state"], why["cause"]["code"]]),
        json!(["queued", "pause"])
    );
    assert_eq!(
        node.get("/v1/pools/cap:vendor").await.json()["pause"],
        pause
    );

    node.call(200, "POST /v1/quotas/vendor/overrides", json!({"max": 0}))
        .await;
    node.call(200, "POST /v1/quotas/vendor/backoff", json!({"for_s": 600}))
        .await;
    let ended = json!(["pause", "backoff", "override"]);
    assert_eq!(
        resume(&node, "vendor").await,
        json!({"id": "cap:vendor", "ended": ended, "still": []})
    );
    assert_eq!(job(&node, "a").await["state"], "active");
    assert_eq!(resume(&node, "vendor").await["ended"], json!([]));

    let audit = node.get("/v1/audit").await.json();
    let records = audit["items"].as_array().unwrap();
    let record = records
        .iter()
        .rfind(|it| it["operation"] == "pause")
        .unwrap();
    assert_eq!(
        record["change"],
        "paused without an end (note: \"incident 7\")"
    );
    assert_eq!(record["quota"], "vendor");
    assert!(records.iter().any(|it| it["operation"] == "resume"));
}

#[tokio::test]
async fn paused_quota_looks_paused_after_a_failure() {
    let node = with_stock(None).await;
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.poll(json!({})).await;
    node.call(201, "POST /v1/jobs", json!({"id": "a", "event": "stock"}))
        .await;
    node.call(200, "POST /v1/jobs/a/started", json!({"attempt": 1}))
        .await;
    finish(&node, "a", 1).await;
    let timed = json!({"note": "incident 7", "for_s": 3600});
    let pause = node.call(200, "PUT /v1/pauses/vendor", timed).await;
    let usage = node.get("/v1/quotas/vendor").await.json()["usage"].take();
    assert_eq!(usage["pause"], pause);
    let condition = &usage["condition"];
    let seen = json!([usage["status"], condition["state"], condition["severity"]]);
    assert_eq!(seen, json!(["paused", "paused", "critical"]));
    let message = condition["reasons"][0]["message"].as_str().unwrap();
    for part in ["note", "author", "until"] {
        assert!(message.contains(pause[part].as_str().unwrap()), "{message}");
    }
}

#[tokio::test]
async fn queue_timeout_names_the_pause() {
    let node = with_stock(None).await;
    for (name, subject) in [("vendor", "quota"), ("stock", "event")] {
        let request = format!("PUT /v1/pauses/{name}");
        node.call(200, &request, json!({"note": "incident 7"}))
            .await;
        let job_request =
            json!({"id": name, "event": "stock", "executor": "caller", "queue_timeout_s": 1});
        let problem = node
            .call(429, "POST /v1/jobs?wait=start&timeout_s=20", job_request)
            .await;
        let ended = job(&node, name).await;
        for text in [&problem["detail"], &ended["error"], &ended["meta"]] {
            let text = text.to_string().replace(['\\', '"'], "");
            let expected = format!("{subject} {name} was paused (note: incident 7)");
            assert!(text.contains(&expected), "{text}");
        }
        resume(&node, name).await;
    }
}

#[tokio::test]
async fn event_and_tenant_pauses_spare_the_rest_of_the_quota() {
    let node = with_stock(None).await;
    node.call(200, "PUT /v1/events/mail", json!({"quota": "vendor"}))
        .await;
    let of_event = node.call(200, "PUT /v1/pauses/stock", json!({})).await;
    assert_eq!(
        json!([of_event["id"], of_event["event"]]),
        json!(["event:stock", "stock"])
    );
    let of_tenant = node
        .call(200, "PUT /v1/pauses/vendor", json!({"tenant": "acme"}))
        .await;
    for (id, request, state) in [
        ("a", json!({"event": "stock"}), "queued"),
        ("b", json!({"event": "mail", "tenant": "acme"}), "queued"),
        ("c", json!({"event": "mail"}), "active"),
    ] {
        assert_eq!(submit(&node, id, request).await["state"], state, "{id}");
    }
    assert_eq!(
        node.get("/v1/events/stock?status=true").await.json()["pause"],
        of_event
    );
    assert_eq!(
        node.get("/v1/jobs/a/why").await.json()["gates"][0]["pause"],
        of_event
    );
    assert_eq!(
        node.get("/v1/quotas/vendor/tenants/acme").await.json()["pause"],
        of_tenant
    );
    assert_ne!(
        node.get("/v1/pools/cap:vendor").await.json()["condition"]["state"],
        "paused"
    );

    let still = resume(&node, "vendor").await["still"].take();
    let pauses = still
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["code"] == "pause");
    assert_eq!(pauses.count(), 2, "{still}");
    node.call(200, "PUT /v1/pauses/vendor", json!({})).await;
    for target in ["stock", "vendor?tenant=acme"] {
        let resumed = resume(&node, target).await;
        assert_eq!(resumed["ended"], json!(["pause"]));
        let mut still = resumed["still"].as_array().unwrap().iter();
        assert!(
            still.any(|it| it["code"] == "pause" && it["quota"] == "vendor"),
            "{resumed}"
        );
    }
}

#[tokio::test]
async fn bad_pause_changes_nothing() {
    let node = with_stock(None).await;
    let limits = json!([{"type": "rate", "key": "mail", "count": 1, "per_seconds": 1}]);
    node.call(200, "PUT /v1/events/mail", json!({"limits": limits}))
        .await;
    for (status, name, body, says) in [
        (404, "vendr", json!({}), "no quota, event"),
        (404, "event:stok", json!({}), "not found"),
        (404, "vendr", json!({"tenant": "acme"}), "did you mean"),
        (400, "stock", json!({"tenant": "acme"}), "is not a quota"),
        (400, "vendor", json!({"tenant": ""}), "tenant"),
        (400, "vendor", json!({"for_s": 0}), "for_s"),
        (400, "mail", json!({}), "event:mail, rate:mail"),
    ] {
        let problem = node
            .call(status, &format!("PUT /v1/pauses/{name}"), body)
            .await;
        assert!(problem.to_string().contains(says), "{problem}");
    }
    assert_eq!(node.get("/v1/pauses").await.json()["items"], json!([]));
}

#[tokio::test]
async fn override_names_the_one_that_it_replaces() {
    let node = with_stock(None).await;
    for (request, field) in [
        ("POST /v1/quotas/vendor/overrides", "max"),
        ("PUT /v1/overrides/cap:plain", "amount"),
    ] {
        let first = json!({field: 0, "note": "incident 7"});
        for _ in 0..2 {
            let saved = node.call(200, request, first.clone()).await;
            assert_eq!(saved.get("warnings"), None);
        }
        let warning = node.call(200, request, json!({field: 3})).await["warnings"][0].take();
        assert_eq!(warning["code"], "replaces_override");
        for part in [&format!("{field} 0"), "until it is cleared", "incident 7"] {
            assert!(warning["message"].to_string().contains(part), "{warning}");
        }
    }
}
