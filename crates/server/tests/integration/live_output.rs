//! A job's output and progress on their way from a worker's polls to a reader.

use serde_json::{Value, json};

use crate::harness::{self, Node};

/// A node whose worker `s1` runs attempt 1 of the job `j`, which has one retry.
async fn running(node: Node) -> Node {
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.poll(json!({})).await;
    let job = json!({"id": "j", "limits": [{"type": "retry", "amount": 1, "duration": 0}]});
    node.call(201, "POST /v1/jobs", job).await;
    confirm(&node, 1).await;
    node
}

fn held(attempt: u32) -> Value {
    json!([{"job": "j", "attempt": attempt}])
}

fn chunk(attempt: u32, offset: usize, text: &str) -> Value {
    json!([{"job": "j", "attempt": attempt, "offset": offset, "text": text}])
}

/// Waits for the attempt's offer and confirms it. Returns the response that had the offer.
async fn confirm(node: &Node, attempt: u32) -> Value {
    let offered = harness::until("an offer", || async {
        let response = node.poll(json!({})).await;
        (response["launches"][0]["attempt"] == attempt).then_some(response)
    })
    .await;
    node.poll(json!({"holds": held(attempt), "started": held(attempt)}))
        .await;
    offered
}

async fn send(node: &Node, offset: usize, text: &str) {
    node.poll(json!({"holds": held(1), "output": chunk(1, offset, text)}))
        .await;
}

async fn complete(node: &Node, attempt: u32, code: i32, description: &str, output: Value) {
    let completed =
        json!([{"job": "j", "attempt": attempt, "code": code, "description": description}]);
    node.poll(json!({"holds": held(attempt), "completed": completed, "output": output}))
        .await;
}

async fn read(node: &Node, attempt: u32, offset: usize) -> Value {
    let path = format!("/v1/jobs/j/output?attempt={attempt}&offset={offset}&wait_ms=0");
    node.get(&path).await.json()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_reader_ends_the_workers_long_poll_and_nothing_is_committed() {
    let node = running(harness::single_node().await).await;
    assert!(node.poll(json!({"holds": held(1)})).await["follow"].is_null());
    let applied = *node.replica.applied().borrow();

    let worker = async {
        let response = node
            .poll(json!({"holds": held(1), "wait_ms": 30_000}))
            .await;
        assert_eq!(
            response["follow"],
            json!([{"job": "j", "attempt": 1, "offset": 0}])
        );
        send(&node, 0, "one\n").await;
    };
    let reader = async {
        node.until_long_polls(1).await;
        node.get("/v1/jobs/j/output?wait_ms=30000").await.json()
    };
    let ((), part) = tokio::join!(worker, reader);
    assert_eq!(part, json!({"attempt": 1, "offset": 4, "text": "one\n"}));
    assert_eq!(*node.replica.applied().borrow(), applied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_output_is_read_once_and_a_gap_is_marked() {
    let node = running(harness::single_node().await).await;
    send(&node, 0, "één\n").await;
    send(&node, 0, "één\ntwo\n").await;
    send(&node, 0, "één\n").await;
    assert_eq!(
        read(&node, 1, 6).await,
        json!({"attempt": 1, "offset": 10, "text": "two\n"})
    );
    assert_eq!(read(&node, 1, 1).await["gap"], true, "within a character");
    assert_eq!(
        read(&node, 1, 99).await,
        json!({"attempt": 1, "offset": 99, "text": ""})
    );

    send(&node, 100, "ght\nnine\n").await;
    let expected = json!({"attempt": 1, "offset": 109, "text": "nine\n", "gap": true});
    assert_eq!(read(&node, 1, 10).await, expected);

    let flood = "x\n".repeat(200_000);
    send(&node, 109, &flood).await;
    let part = read(&node, 1, 109).await;
    assert_eq!(
        (&part["gap"], &part["offset"]),
        (&json!(true), &json!(400_109))
    );
    assert_eq!(part["text"].as_str().unwrap().len(), 256 * 1024 - 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn colour_code_that_is_split_over_two_polls_is_removed() {
    let node = running(harness::single_node().await).await;
    send(&node, 0, "a\u{1b}[3").await;
    assert_eq!(
        read(&node, 1, 0).await,
        json!({"attempt": 1, "offset": 1, "text": "a"})
    );
    send(&node, 4, "1mred").await;
    assert_eq!(read(&node, 1, 1).await["text"], "red");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_gets_the_last_lines_of_each_attempt() {
    let node = running(harness::single_node().await).await;
    read(&node, 1, 0).await;
    complete(&node, 1, 1, "stored", chunk(1, 0, "first\n")).await;
    let response = confirm(&node, 2).await;
    assert_eq!(
        response["follow"],
        json!([{"job": "j", "attempt": 2, "offset": 0}])
    );
    complete(&node, 2, 0, "stored", chunk(2, 0, "second\n")).await;

    assert_eq!(
        read(&node, 1, 0).await,
        json!({"attempt": 1, "offset": 6, "text": "first\n"})
    );
    let last = json!({"attempt": 2, "offset": 7, "text": "second\n", "ended": true});
    assert_eq!(read(&node, 1, 6).await, last);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_end_is_marked_and_an_unread_attempt_shows_its_description() {
    let node = running(harness::single_node().await).await;
    send(&node, 0, "first\n").await;
    complete(&node, 1, 1, "", json!([])).await;
    assert_eq!(
        read(&node, 1, 6).await,
        json!({"attempt": 2, "offset": 0, "text": "", "gap": true})
    );
    confirm(&node, 2).await;
    complete(&node, 2, 0, "stored", json!([])).await;

    let stored = json!({"attempt": 2, "offset": 0, "text": "stored", "ended": true});
    assert_eq!(read(&node, 2, 0).await, stored);
    let missing = json!({"attempt": 2, "offset": 3, "text": "", "gap": true, "ended": true});
    assert_eq!(read(&node, 2, 3).await, missing);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_jobs_own_worker_supplies_its_output_and_progress() {
    let node = running(harness::single_node().await).await;
    node.call(200, "PUT /v1/servers/other", json!({})).await;
    read(&node, 1, 0).await;
    let progress = |done| json!([{"job": "j", "attempt": 1, "done": done, "total": 9}]);
    node.poll(json!({"holds": held(1), "progress": progress(3)}))
        .await;
    let forged = json!({"incarnation": 1, "wait_ms": 0, "output": chunk(1, 0, "forged"), "progress": progress(8)});
    let response = node.call(200, "POST /v1/servers/other/poll", forged).await;
    assert!(response["follow"].is_null(), "{response}");
    assert_eq!(read(&node, 1, 0).await["text"], "");

    let leave = json!({"incarnation": 1});
    node.call(200, "POST /v1/servers/other/leave", leave).await;
    let shown = json!({"done": 3, "total": 9});
    for path in ["/v1/jobs/j", "/v1/jobs/j?wait=end&timeout_s=0"] {
        assert_eq!(node.get(path).await.json()["progress"], shown, "{path}");
    }
    assert_eq!(
        node.get("/v1/jobs").await.json()["items"][0]["progress"],
        shown
    );
    complete(&node, 1, 1, "", json!([])).await;
    confirm(&node, 2).await;
    assert!(node.get("/v1/jobs/j").await.json()["progress"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_job_keeps_16_kib_of_which_lists_show_the_last_4() {
    let node = running(harness::single_node().await).await;
    let description = format!("{}the end", "x".repeat(16_384 - 7));
    let success = json!({"attempt": 1, "code": 0, "description": description});
    node.call(400, "POST /v1/jobs/j/completed", success).await;
    complete(&node, 1, 1, "", json!([])).await;
    confirm(&node, 2).await;
    complete(&node, 2, 1, &description, json!([])).await;

    assert_eq!(
        node.get("/v1/jobs/j").await.json()["description"],
        description
    );
    let listed = node.get("/v1/jobs").await.json();
    assert_eq!(listed["items"][0]["description"], description[12_288..]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reader_is_told_that_the_worker_is_offline() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/settings", json!({"server_timeout_s": 1}))
        .await;
    let node = running(node).await;
    let path = "/v1/jobs/j/output?wait_ms=100";
    node.until(path, |part| part["worker_offline"] == true)
        .await;
    harness::until("the worker's return", || async {
        send(&node, 0, "back\n").await;
        read(&node, 1, 0).await["worker_offline"]
            .is_null()
            .then_some(())
    })
    .await;
}
