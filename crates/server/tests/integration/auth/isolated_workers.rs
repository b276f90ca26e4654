//! An isolated worker gets only its owner's jobs, and those that target it (S229).

use serde_json::{Value, json};

use super::{ROOT, secured};

#[tokio::test]
async fn isolated_worker_gets_no_job_of_another_owner_without_a_target() {
    for filter in [json!([]), json!(["e"])] {
        let node = secured().await;
        node.expect(200, ROOT, "PUT /v1/events/e", json!({})).await;
        let isolated =
            json!({"role": "worker", "read": "own", "owner": "team", "groups": ["team"]});
        let worker = node.create_key("worker", isolated).await;
        let team = node.create_key("team", json!({"role": "submitter"})).await;
        node.expect(
            201,
            ROOT,
            "POST /v1/jobs",
            json!({"id": "earlier", "event": "e"}),
        )
        .await;
        let worker_id = json!({"groups": ["team"], "events": filter, "max_jobs": 10});
        node.expect(200, &worker, "PUT /v1/servers/s1", worker_id)
            .await;
        let poll = json!({"incarnation": 1, "wait_ms": 0});
        node.expect(200, &worker, "POST /v1/servers/s1/poll", poll.clone())
            .await;
        for (id, key, targets) in [
            ("other", ROOT, json!([])),
            ("own", &*team, json!([])),
            ("by-group", ROOT, json!(["team"])),
            ("by-id", ROOT, json!(["s1"])),
        ] {
            let job = json!({"id": id, "event": "e", "targets": targets});
            node.expect(201, key, "POST /v1/jobs", job).await;
        }
        let worker_of = async |id: &str| {
            node.expect(200, ROOT, &format!("GET /v1/jobs/{id}"), json!({}))
                .await["server"]
                .clone()
        };
        for id in ["own", "by-group", "by-id"] {
            assert_eq!(worker_of(id).await, "s1", "{id}");
        }
        assert_eq!(
            [worker_of("earlier").await, worker_of("other").await],
            [Value::Null, Value::Null]
        );
        let why = node
            .expect(200, ROOT, "GET /v1/jobs/earlier/why", json!({}))
            .await;
        assert!(why.to_string().contains("isolated worker"), "{why}");

        let ordinary = node
            .create_key("ordinary", json!({"role": "worker", "owner": "team"}))
            .await;
        node.expect(200, &ordinary, "POST /v1/servers/s1/poll", poll)
            .await;
        assert_eq!(
            [worker_of("earlier").await, worker_of("other").await],
            ["s1", "s1"]
        );
    }
}
