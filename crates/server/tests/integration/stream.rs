//! `GET /v1/stream`.

use axum::body::Body;
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::harness::{self, Node, TIMEOUT};

struct Stream {
    body: Incoming,
    buffer: Vec<u8>,
}

impl Stream {
    async fn open(node: &Node, query: &str) -> Self {
        Self::try_open(node, query, &[]).await.expect("a stream")
    }

    async fn try_open(node: &Node, query: &str, headers: &[(&str, &str)]) -> Result<Self, u16> {
        let mut request = Request::get(format!("{}/v1/stream?{query}", node.url));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).expect("a request");
        let response = harness::client()
            .request(request)
            .await
            .expect("a response");
        if response.status() != 200 {
            return Err(response.status().as_u16());
        }
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        assert_eq!(response.headers()["x-accel-buffering"], "no");
        Ok(Self {
            body: response.into_body(),
            buffer: Vec::new(),
        })
    }

    async fn next(&mut self) -> Option<(String, Value)> {
        loop {
            if let Some(end) = self.buffer.windows(2).position(|it| it == b"\n\n") {
                let event = String::from_utf8(self.buffer.drain(..end + 2).collect());
                let event = event.expect("UTF-8");
                let (name, data) = event.split_once("\ndata: ").expect("a data line");
                let name = name.strip_prefix("event: ").expect("a name").to_owned();
                return Some((name, serde_json::from_str(data).expect("JSON")));
            }
            let frame = timeout(TIMEOUT, self.body.frame()).await;
            let frame = frame.expect("a heartbeat")?.expect("a clean shutdown");
            self.buffer.extend(frame.into_data().expect("data"));
        }
    }

    async fn until(&mut self, topic: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        let mut last = Value::Null;
        let search = async {
            while last.is_null() || !is_met(&last) {
                let (name, data) = self.next().await.expect("an open stream");
                if name == topic {
                    last = data;
                }
            }
        };
        let found = timeout(TIMEOUT, search).await;
        assert!(found.is_ok(), "the last {topic} event was {last}");
        last
    }

    async fn until_closed(&mut self) {
        let drain = async { while self.next().await.is_some() {} };
        timeout(TIMEOUT, drain).await.expect("the stream ends");
    }
}

pub(crate) async fn first(node: &Node, topic: &str, query: &str) -> Value {
    let mut stream = Stream::open(node, &format!("topics={topic}&{query}")).await;
    stream.until(topic, |_| true).await
}

/// A node on which unconfirmed starts outlast the test.
async fn node() -> Node {
    let node = harness::single_node().await;
    let settings = json!({"start_timeout_s": 3600});
    assert_eq!(node.put("/v1/settings", settings).await.status, 200);
    node
}

async fn define(node: &Node, event: &str, mut limits: Vec<Value>) {
    limits.push(json!({"type": "queue", "amount": 100}));
    let path = format!("/v1/events/{event}");
    assert_eq!(node.put(&path, json!({"limits": limits})).await.status, 200);
}

/// Submits the jobs `{event}0`, `{event}1` and so on, with rising priority.
async fn submit(node: &Node, event: &str, count: usize) {
    for number in 0..count {
        let job = json!({"id": format!("{event}{number}"), "event": event, "priority": number,
            "executor": "caller", "lease_s": 3600});
        assert_eq!(node.post("/v1/jobs", job).await.status, 201);
    }
}

fn hourly(key: &str, amount: u32, rate: u32) -> Value {
    json!({"type": "job", "cap_key": key, "amount": amount, "rate": rate, "window": 3600,
        "style": "sliding"})
}

fn ids(list: &Value) -> Vec<&str> {
    let items = list.as_array().expect("a list").iter();
    items.map(|it| it["id"].as_str().expect("an id")).collect()
}

fn starts(event: &Value) -> u64 {
    let starts = event["history"]["starts"].as_array().expect("a column");
    starts.iter().filter_map(Value::as_u64).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pool_shows_its_queue_history_and_the_effect_of_a_reset() {
    let node = node().await;
    let mut stream = Stream::open(&node, "topics=pool&pool=cap:k&limit=3").await;
    stream.until("pool", |it| it["row"].is_null()).await;
    define(&node, "a", vec![hourly("k", 5, 3)]).await;
    submit(&node, "a", 9).await;
    let event = stream.until("pool", |it| it["row"]["queued"] == 6).await;
    assert_eq!(ids(&event["running"]), ["a0", "a1", "a2"]);
    assert_eq!(ids(&event["queue"]), ["a8", "a7", "a6"]);
    let row = &event["row"];
    assert_eq!(row["event"], "a");
    assert_eq!([&row["window"]["used"], &row["window"]["max"]], [3, 3]);
    assert_eq!(row["mismatches"], json!([]));
    assert_eq!(row["starts_after_reset"], 2, "two slots are free");

    node.delete("/v1/windows/cap:k").await;
    let event = stream.until("pool", |it| starts(it) == 5).await;
    assert_eq!(event["row"]["running"], 5);
    assert_eq!(event["row"]["starts_after_reset"], 0);
    let last = |column: &str| event["history"][column].as_array().unwrap().last().unwrap();
    assert_eq!([last("used"), last("max"), last("queued")], [2, 3, 4]);

    define(&node, "b", vec![hourly("k", 4, 3)]).await;
    submit(&node, "b", 1).await;
    let event = stream.until("pool", |it| it["row"]["queued"] == 5).await;
    let expected = json!(["jobs disagree on amount: 5 and 4"]);
    assert_eq!(event["row"]["mismatches"], expected);

    let page = first(&node, "jobs", "state=queued&event=a&limit=3").await;
    assert_eq!(ids(&page["items"]), ["a6", "a5", "a4"]);
    let page = first(
        &node,
        "jobs",
        &format!("state=queued&before={}", page["before"]),
    )
    .await;
    assert_eq!(ids(&page["items"]), ["a3"]);
    assert!(page["before"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_sums_the_queues_that_it_blocks() {
    let node = node().await;
    let mut stream = Stream::open(&node, "topics=pool,pools&pool=rate:api").await;
    stream.until("pool", |_| true).await;
    let bucket = json!({"type": "rate", "key": "api", "count": 1, "per_seconds": 3600,
        "style": "token_bucket", "burst": 4, "mode": "wait"});
    for (event, limit) in [("a", hourly("a", 5, 100)), ("b", hourly("b", 0, 2))] {
        define(&node, event, vec![limit, bucket.clone()]).await;
        submit(&node, event, 7).await;
    }
    let event = stream.until("pool", |it| it["row"]["queued"] == 10).await;
    assert_eq!(event["blocked_pools"], json!(["cap:a", "cap:b"]));
    assert_eq!(event["row"]["window"]["used"], 4);
    // One slot of `a`, and the rate of `b`.
    assert_eq!(event["row"]["starts_after_reset"], 3);
    let all = stream.until("pools", |_| true).await;
    assert_eq!(all["starts_after_reset"], 3);
    node.delete("/v1/windows/rate:api").await;
    stream.until("pool", |it| starts(it) == 4 + 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_searched_sorted_and_paged() {
    let node = node().await;
    let job = |number| {
        let limit = hourly(&format!("T{number:03}"), 0, 700 - number);
        json!({"executor": "caller", "lease_s": 3600, "limits": [limit]})
    };
    let jobs: Vec<_> = (0..600_u32).map(job).collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    node.put("/v1/overrides/rate:r", json!({"count": 0})).await;
    define(&node, "sync", vec![hourly("k", 0, 1)]).await;
    submit(&node, "sync", 2).await;
    for (query, matched, expected) in [
        ("", 602, "cap:T000 cap:T001"),
        ("order=desc", 602, "rate:r cap:k"),
        ("offset=249", 602, "cap:T249 cap:T250"),
        ("offset=602", 602, ""),
        ("search=t59", 10, "cap:T590 cap:T591"),
        ("search=SYN", 1, "cap:k"),
        ("sort=usage&order=desc", 602, "cap:k cap:T599"),
        ("sort=usage&offset=600", 602, "cap:k rate:r"),
        ("sort=queued&order=desc", 602, "cap:k cap:T000"),
        ("sort=running", 602, "rate:r cap:T000"),
        ("sort=event", 602, "cap:k cap:T000"),
    ] {
        let event = first(&node, "pools", &format!("limit=2&{query}")).await;
        assert_eq!(ids(&event["rows"]).join(" "), expected, "{query}");
        assert_eq!([&event["total"], &event["matched"]], [602, matched]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_window_disappears_and_then_only_heartbeats_follow() {
    let node = node().await;
    let bucket = json!({"type": "rate", "key": "r", "count": 1, "per_seconds": 3,
        "style": "sliding"});
    define(&node, "a", vec![bucket]).await;
    submit(&node, "a", 1).await;
    let mut stream = Stream::open(&node, "").await;
    stream.until("pools", |it| it["total"] == 2).await;
    let event = stream.until("pools", |_| true).await;
    assert_eq!(ids(&event["rows"]), ["event:a"]);
    for _ in 0..2 {
        assert_eq!(stream.next().await.unwrap().0, "status");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_queries_name_the_parameter() {
    let node = harness::single_node().await;
    for (query, field) in [
        ("topics=", "topics"),
        ("topics=pool", "pool"),
        ("pool=x", "pool"),
        ("limit=0", "limit"),
        ("limit=501", "limit"),
        ("offset=-1", "offset"),
        ("sort=size", "sort"),
        ("colour=red", "colour"),
    ] {
        let response = node.get(&format!("/v1/stream?{query}")).await;
        assert_eq!(response.status, 400, "{query}");
        assert_eq!(response.json()["field"], field);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_are_limited_and_end_at_shutdown() {
    let mut node = harness::single_node().await;
    let mut streams = Vec::new();
    for _ in 0..128 {
        streams.push(Stream::open(&node, "").await);
    }
    let rejected = node.get("/v1/stream").await;
    assert_eq!(rejected.outcome(), (503, "overloaded".to_owned()));
    streams.pop();
    let reopen = || async { Stream::try_open(&node, "", &[]).await.ok() };
    streams.push(harness::until("a free slot", reopen).await);
    node.stop_serving().await;
    for stream in &mut streams {
        stream.until_closed().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_outlives_the_leader_and_reports_a_lost_quorum() {
    let mut nodes = harness::three_nodes().await;
    let mut stream = Stream::open(&nodes[2], "").await;
    stream.until("status", |it| it["degraded"] == false).await;
    nodes[0].replica.shutdown().await.unwrap();
    let hold = json!({"amount": 0});
    nodes[1]
        .until_known(Method::PUT, "/v1/overrides/cap:k", hold.clone())
        .await;
    stream
        .until("pools", |it| it["rows"][0]["override"] == hold)
        .await;
    stream.until("status", |it| it["stale"] == false).await;
    // A stopped replica answers its peers until it is dropped.
    let unrelated = harness::single_node().await;
    nodes[0].stop_serving().await;
    drop(std::mem::replace(&mut nodes[0], unrelated));
    let down = json!(["node 1 is unreachable"]);
    let status = stream.until("status", |it| it["problems"] == down).await;
    assert_eq!(status["degraded"], true);
    nodes[1].replica.shutdown().await.unwrap();
    stream.until("status", |it| it["stale"] == true).await;
}
