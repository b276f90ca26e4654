//! An event follows the newest code that is running (S251, S252).

mod random;

use serde_json::{Value, json};

use super::{ROOT, required, secured};
use crate::harness::{Node, until};

const DECLARE: &str = "POST /v1/tasks/declare";
const DEFINE: &str = "POST /v1/tasks/define";

/// The task `send`, unless it has a name.
fn request(sender: &str, mut task: Value) -> Value {
    task["name"] = task.get("name").cloned().unwrap_or(json!("send"));
    json!({"tasks": [task], "sender": sender})
}

fn keyed(name: &str, count: u64, per_seconds: u64) -> Value {
    json!({"name": name, "key": "k", "rate": {"count": count, "per_seconds": per_seconds}})
}

impl Node {
    /// Starts a worker as the clients do, and returns the response to its declaration.
    async fn start_worker(&self, key: &str, id: &str, task: Value) -> Value {
        let declared = self
            .expect(200, key, DECLARE, request("worker", task))
            .await;
        let name = &declared["tasks"][0]["name"];
        let versions = declared.get("task_versions").cloned().unwrap_or(json!([]));
        let body = json!({"events": [name], "task_versions": versions});
        let bearer = format!("Bearer {key}");
        let headers = [("authorization", &*bearer), ("prefer", "ephemeral")];
        let path = format!("/v1/servers/{id}");
        let registered = self.json(http::Method::PUT, &path, &headers, body).await;
        assert_eq!(registered.status, 200, "{}", registered.json());
        self.poll_as(key, id, json!({})).await;
        declared
    }

    async fn poll_as(&self, key: &str, id: &str, mut body: Value) -> Value {
        (body["incarnation"], body["wait_ms"]) = (json!(1), json!(0));
        let request = format!("POST /v1/servers/{id}/poll");
        self.expect(200, key, &request, body).await
    }

    async fn stop_worker(&self, id: &str) {
        let request = format!("POST /v1/servers/{id}/leave");
        self.expect(200, ROOT, &request, json!({"incarnation": 1}))
            .await;
    }

    async fn pass_time(&self, seconds: i64) {
        self.advance_clock(seconds);
        self.expect(200, ROOT, "POST /v1/cluster/time", json!({}))
            .await;
    }

    /// The event `send`, once the leader has applied what running workers are due to apply.
    async fn settled(&self) -> Value {
        until("no due version", || async {
            let now = self.replica.now();
            (self.replica).read(|state| state.due_versions(now).is_empty().then_some(()))
        })
        .await;
        self.expect(200, ROOT, "GET /v1/events/send", json!({}))
            .await
    }

    async fn edit(&self, field: &str, value: Value) {
        let mut event = self.settled().await;
        event[field] = value;
        self.expect(200, ROOT, "PUT /v1/events/send", event).await;
    }

    async fn refusal(&self, route: &str, body: Value) -> String {
        self.expect(400, ROOT, route, body).await["detail"].to_string()
    }
}

#[tokio::test]
async fn restarted_worker_applies_all_that_its_code_has_gained() {
    let node = secured().await;
    node.start_worker(ROOT, "a", json!({"max": 5})).await;
    node.stop_worker("a").await;
    let new = json!({"max": 9, "retries": 3, "notify": "alert", "schedule": "0 2 * * *"});
    let declared = node.start_worker(ROOT, "b", new.clone()).await;
    assert_eq!(declared["warnings"], json!([]));
    let event = node.settled().await;
    let retries = &event["limits"][0]["amount"];
    let fields = json!([event["max"], retries, event["notify"], event["schedule"]]);
    assert_eq!(fields, json!([9, 3, "alert", ["0 2 * * *"]]));

    let applied = *node.replica.applied().borrow();
    node.expect(200, ROOT, DECLARE, request("worker", new))
        .await;
    assert_eq!(*node.replica.applied().borrow(), applied, "a second worker");
}

#[tokio::test]
async fn version_id_is_stable() {
    let mut task = keyed("send", 3, 60);
    (task["signature"], task["retries"]) = (json!("day,to"), json!(2));
    let declared = secured().await.start_worker(ROOT, "a", task).await;
    assert_eq!(declared["task_versions"], json!(["f92b7a1067381a19"]));
}

#[tokio::test]
async fn production_gets_its_settings_back_five_minutes_after_a_laptop_has_left() {
    let node = secured().await;
    node.start_worker(ROOT, "production", json!({"retries": 3}))
        .await;
    let before = node.settled().await["limits"].take();
    node.start_worker(ROOT, "laptop", json!({"retries": 0, "time_limit_s": 1}))
        .await;
    let restarted = node
        .start_worker(ROOT, "other", json!({"retries": 3}))
        .await;
    let warning = restarted["warnings"][0].to_string();
    assert!(
        warning.contains("newer code that worker laptop runs"),
        "{warning}"
    );
    node.stop_worker("laptop").await;
    node.pass_time(240).await;
    assert_ne!(node.settled().await["limits"], before);
    node.pass_time(60).await;
    assert_eq!(node.settled().await["limits"], before);
    let audit = node.expect(200, ROOT, "GET /v1/audit", json!({})).await;
    assert_eq!(audit["items"][0]["actor"], "worker production");
}

#[tokio::test]
async fn running_version_outlasts_any_number_of_newer_ones() {
    let node = secured().await;
    node.start_worker(ROOT, "production", json!({"max": 100}))
        .await;
    for max in 1..=20 {
        node.expect(200, ROOT, DECLARE, request("worker", json!({"max": max})))
            .await;
    }
    assert_eq!(node.settled().await["max"], 20);
    node.pass_time(300).await;
    assert_eq!(node.settled().await["max"], 100);
}

#[tokio::test]
async fn submitter_creates_the_event_without_its_schedule_and_declares_nothing() {
    let node = secured().await;
    let newer = json!({"max": 2, "priority": 5, "schedule": "* * * * *", "module": "stubs"});
    node.expect(200, ROOT, DECLARE, request("submitter", newer))
        .await;
    let event = node.settled().await;
    assert_eq!(json!([event["max"], event["schedule"]]), json!([2, null]));
    let own = json!({"max": 7, "schedule": "0 2 * * *", "module": "mail"});
    node.start_worker(ROOT, "a", own).await;
    node.expect(200, ROOT, DECLARE, request("submitter", json!({"max": 1})))
        .await;
    let event = node.settled().await;
    let fields = json!([event["max"], event["priority"], event["schedule"]]);
    assert_eq!(fields, json!([7, 0, ["0 2 * * *"]]));
}

#[tokio::test]
async fn task_of_another_module_needs_a_name() {
    let node = secured().await;
    let key = node.create_key("w", json!({"role": "worker"})).await;
    let of = |module: &str| request("worker", json!({"module": module, "max": 3}));
    node.expect(200, ROOT, DECLARE, of("shop.jobs")).await;
    for (key, route) in [(ROOT, DECLARE), (ROOT, DEFINE), (&key, DECLARE)] {
        let detail = node.expect(400, key, route, of("blog.jobs")).await["detail"].to_string();
        assert!(
            detail.contains("shop.jobs") && detail.contains("name="),
            "{detail}"
        );
    }
    node.start_worker(ROOT, "named", json!({"max": 3})).await;
    node.expect(200, ROOT, DECLARE, of("shop.jobs")).await;
}

#[tokio::test]
async fn tasks_of_one_key_have_one_window_length() {
    let node = secured().await;
    let both = json!({"tasks": [keyed("a", 3, 3600), keyed("b", 50, 1)], "sender": "worker"});
    for route in [DECLARE, DEFINE] {
        assert!(
            node.refusal(route, both.clone())
                .await
                .contains("3600 s in task")
        );
    }
    node.start_worker(ROOT, "a", keyed("a", 3, 3600)).await;
    for (route, sender) in [
        (DECLARE, "worker"),
        (DECLARE, "submitter"),
        (DEFINE, "worker"),
    ] {
        let detail = node
            .refusal(route, request(sender, keyed("b", 50, 1)))
            .await;
        assert!(detail.contains("another key"), "{detail}");
    }
    node.start_worker(ROOT, "b", keyed("b", 50, 3600)).await;

    let shorter = |name| request("worker", keyed(name, 1, 60));
    assert!(
        node.refusal(DECLARE, shorter("a"))
            .await
            .contains("define_tasks")
    );
    let defined = node.expect(200, ROOT, DEFINE, shorter("a")).await;
    assert!(defined["warnings"][0].to_string().contains("not enforced"));
    node.start_worker(ROOT, "b-old", keyed("b", 50, 3600)).await;
    let followed = node.expect(200, ROOT, DECLARE, shorter("b")).await;
    assert_eq!(followed["tasks"][0]["result"], "updated");
}

#[tokio::test]
async fn first_declaration_after_the_upgrade_applies_the_code_and_keeps_an_admins_edit() {
    let node = Node::held_with(required()).await;
    let old = json!({"max": 5, "time_limit_s": 9, "retries": 1});
    let declared = node.start_worker(ROOT, "a", old).await;
    assert_eq!(declared.get("task_versions"), None);
    node.edit("max", json!(2)).await;
    let new = json!({"max": 5, "retries": 4, "schedule": "0 2 * * *"});
    let held = node.start_worker(ROOT, "b", new.clone()).await;
    assert_eq!(held["tasks"][0]["result"], "unchanged");

    node.expect(200, ROOT, "POST /v1/cluster/upgrade", json!({}))
        .await;
    let changes = json!([
        "retries: 1 -> 4",
        "time limit: 9 s -> none",
        "schedule: none -> \"0 2 * * *\""
    ]);
    let declared = node.start_worker(ROOT, "c", new).await;
    assert_eq!(declared["tasks"][0]["changes"], changes);
    assert!(declared["warnings"][0].to_string().contains("admin's edit"));
}

#[tokio::test]
async fn unsupported_job_waits_for_a_worker_with_another_signature() {
    let node = secured().await;
    let task = |signature: &str| json!({"signature": signature, "retries": 0});
    node.start_worker(ROOT, "old", task("to")).await;
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "j", "event": "send"}),
    )
    .await;
    let held = json!([{"job": "j", "attempt": 1}]);
    node.poll_as(ROOT, "old", json!({"holds": held, "started": held}))
        .await;
    let completed = json!([{"job": "j", "attempt": 1, "code": 1, "retry": false, "unsupported": true,
        "description": "unknown argument \"cc\""}]);
    node.poll_as(ROOT, "old", json!({"holds": held, "completed": completed}))
        .await;
    node.start_worker(ROOT, "old-2", task("to")).await;
    let why = node
        .expect(200, ROOT, "GET /v1/jobs/j/why", json!({}))
        .await;
    assert!(why.to_string().contains("code knows its params"), "{why}");

    node.start_worker(ROOT, "new", task("cc,to")).await;
    let job = node.expect(200, ROOT, "GET /v1/jobs/j", json!({})).await;
    assert_eq!(
        json!([job["state"], job["server"]]),
        json!(["starting", "new"])
    );
    assert!(
        job["meta"].to_string().contains("unknown argument"),
        "{job}"
    );
}

#[tokio::test]
async fn task_that_only_the_newer_code_had_does_not_block_a_rollback_of_its_key() {
    for is_running in [true, false] {
        let node = secured().await;
        node.start_worker(ROOT, "old", keyed("send", 9, 60)).await;
        let tasks = [keyed("send", 1, 3600), keyed("added", 1, 3600)];
        node.expect(
            200,
            ROOT,
            DECLARE,
            json!({"tasks": tasks, "sender": "worker"}),
        )
        .await;
        node.pass_time(if is_running { 300 } else { 20 }).await;
        if !is_running {
            node.start_worker(ROOT, "again", keyed("send", 9, 60)).await;
        }
        assert_eq!(node.settled().await["limits"][0]["per_seconds"], 60);
    }
}

#[tokio::test]
async fn offer_says_whether_newer_code_is_online() {
    let node = secured().await;
    let offer = async |worker: &str, job: &str| {
        let body = json!({"id": job, "event": "send", "targets": [worker]});
        node.expect(201, ROOT, "POST /v1/jobs", body).await;
        let offers = node.poll_as(ROOT, worker, json!({})).await["launches"].take();
        let mut offers = offers.as_array().unwrap().iter();
        offers.find(|it| it["job"] == job).unwrap()["has_newer_code"] == true
    };
    node.start_worker(ROOT, "old", json!({"signature": "a"}))
        .await;
    assert!(!offer("old", "alone").await);
    node.start_worker(ROOT, "new", json!({"signature": "b"}))
        .await;
    assert!(offer("old", "beside").await && !offer("new", "newest").await);
    node.stop_worker("new").await;
    assert!(!offer("old", "rolled-back").await);
}
