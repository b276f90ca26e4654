//! Calls against nodes that fail in every way they can.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod access;
mod fake;

use std::time::Duration;

use fake::{DEADLINE, FakeNode, dead_url, skip, soon};
use fermata_api::bounds::{BODY_BYTES_MAX, SERVER_IDLE_MS_MAX};
use fermata_api::jobs::{
    CompletedRequest, JobState, JobView, JobsQuery, LaunchBatch, LaunchRequest, Wait,
};
use fermata_api::params::Params;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::PollRequest;
use fermata_client::{Client, ClientError, ClientOptions, batches};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

fn options() -> ClientOptions {
    ClientOptions {
        deadline: DEADLINE,
        ..ClientOptions::default()
    }
}

/// Of a client that leaves no node for being slow.
fn patient() -> ClientOptions {
    ClientOptions {
        answer_timeout: DEADLINE,
        ..options()
    }
}

/// Short, for calls that must fail; long enough for several attempts.
fn impatient() -> ClientOptions {
    ClientOptions {
        deadline: Duration::from_millis(300),
        ..ClientOptions::default()
    }
}

fn client<const N: usize>(urls: [&str; N], options: ClientOptions) -> Client {
    Client::connect_with(urls, options).expect("the URLs are well-formed")
}

fn job(id: &Value, state: &str) -> Value {
    json!({"id": id, "state": state, "pool": "event:e", "priority": 0, "executor": "server",
        "attempt": 1, "launched_at": "2026-03-02T12:00:00.000Z",
        "launch_number": 5, "added_later": true})
}

fn problem(code: &str, status: u16) -> Value {
    json!({"type": "urn", "title": "t", "status": status, "detail": "d", "code": code})
}

/// Asks for a job, which the test answers.
fn look(client: &Client) -> JoinHandle<JobView> {
    let client = client.clone();
    tokio::spawn(async move { client.job("j").await.expect("answered") })
}

fn launch() -> LaunchRequest {
    LaunchRequest {
        event: Some("e".to_owned()),
        ..LaunchRequest::default()
    }
}

#[tokio::test]
async fn a_launch_whose_answer_is_lost_is_repeated_with_the_same_id() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let call = tokio::spawn(async move { client.launch(launch()).await });
    let first = node.asked().await;
    assert_eq!(
        (first.method.as_str(), first.target.as_str()),
        ("POST", "/v1/jobs")
    );
    assert_eq!(first.headers["content-type"], "application/json");
    assert!(first.headers.contains_key("fermata-timeout-ms"));
    let id = first.body["id"].clone();
    assert_eq!(id.as_str().map(str::len), Some(36), "a UUID: {id}");
    first.hang_up();
    let second = node.asked().await;
    assert_eq!(second.body, json!({"id": id, "event": "e"}));
    second.answer(201, &job(&id, "starting"));
    let job = call.await.expect("no panic").expect("launched");
    assert_eq!(
        (job.id.as_str(), job.state),
        (id.as_str().expect("text"), JobState::Starting)
    );
}

#[tokio::test]
async fn a_dry_run_and_why_are_asked_as_the_contract_says() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let why = json!({"id": "j", "state": "queued", "gates": [], "added_later": 1});
    let asking = client.clone();
    let call = tokio::spawn(async move { asking.dry_run(launch()).await });
    let asked = node.asked().await;
    let seen = (asked.method.as_str(), asked.target.as_str());
    assert_eq!(seen, ("POST", "/v1/jobs?dry_run=true"));
    assert_eq!(asked.body["event"], "e");
    asked.answer(200, &why);
    let told = call.await.expect("no panic").expect("answered");
    assert_eq!(told.state, JobState::Queued);

    let asking = client.clone();
    let batch = vec![launch(), launch()];
    let call = tokio::spawn(async move { asking.dry_run_batch(batch).await });
    let asked = node.asked().await;
    assert_eq!(asked.target, "/v1/jobs?dry_run=true");
    assert_eq!(asked.body["jobs"].as_array().map(Vec::len), Some(2));
    asked.answer(200, &json!({"results": [{"status": 200, "why": why}]}));
    let told = call.await.expect("no panic").expect("answered");
    assert!(told.results[0].why.is_some());

    let call = tokio::spawn(async move { client.why("j/1").await });
    let asked = node.asked().await;
    let seen = (asked.method.as_str(), asked.target.as_str());
    assert_eq!(seen, ("GET", "/v1/jobs/j%2F1/why"));
    asked.answer(404, &problem("unknown_job", 404));
    let refused = call.await.expect("no panic");
    assert!(matches!(refused, Err(ClientError::Refused(_))));
}

#[tokio::test]
async fn an_outcome_that_stays_unknown_is_called_unknown() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], impatient());
    let call = tokio::spawn(async move { client.launch(launch()).await });
    // One lost answer; from then on nothing is done, which does not make the first one known.
    let first = node.asked().await;
    let id = first.body["id"].as_str().expect("an id").to_owned();
    first.hang_up();
    let mut asked = 1;
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.asked() => {
                asked += 1;
                request.answer(503, &problem("no_leader", 503));
            }
        }
    };
    let Err(ClientError::Unknown { launched, .. }) = result else {
        panic!("it is not known: {result:?}");
    };
    assert_eq!(launched, [id], "so it can be repeated or found");
    assert!(asked > 2, "repeated within the deadline: {asked}");
}

#[tokio::test]
async fn without_a_leader_nothing_was_done_and_the_deadline_holds() {
    let mut node = FakeNode::start().await;
    let dead = dead_url().await;
    let client = client([&node.url, &dead], impatient());
    let began = Instant::now();
    let call = tokio::spawn(async move { client.launch(launch()).await });
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.asked() => request.answer(503, &problem("no_leader", 503)),
        }
    };
    assert!(
        matches!(result, Err(ClientError::Unavailable { .. })),
        "{result:?}"
    );
    assert!(began.elapsed() < DEADLINE / 2, "{:?}", began.elapsed());
}

#[tokio::test]
async fn the_leader_is_followed_and_left_when_it_is_gone() {
    let mut follower = FakeNode::start().await;
    let mut leader = FakeNode::start().await;
    // The client was told of one node only.
    let client = client([&follower.url], options());
    let call = look(&client);
    let request = follower.asked().await;
    request.answer_with_leader(200, &leader.url, &job(&json!("j"), "queued"));
    call.await.expect("no panic");

    let call = look(&client);
    let request = leader.asked().await;
    request.answer_with_leader(200, &leader.url, &job(&json!("j"), "active"));
    assert_eq!(call.await.expect("no panic").state, JobState::Active);

    drop(leader);
    let call = look(&client);
    let request = follower.asked().await;
    request.answer(200, &job(&json!("j"), "complete"));
    assert_eq!(call.await.expect("no panic").state, JobState::Complete);
}

#[tokio::test]
async fn a_client_outlives_the_only_node_that_it_was_told_of() {
    let mut given = FakeNode::start().await;
    let mut others = [FakeNode::start().await, FakeNode::start().await];
    let client = client([&given.url], options());
    let queued = job(&json!("j"), "queued");
    let call = look(&client);
    let [one, two] = &others;
    // It may be known by other names, and one may be nonsense.
    let members = format!("http://localhost:1, n3:7400, {}, {},", one.url, two.url);
    let request = given.asked().await;
    request.answer_with_members(200, &members, &queued);
    call.await.expect("no panic");

    drop(given);
    for node in &mut others {
        let call = look(&client);
        // Whoever cannot do it any more is left for the next one.
        node.asked().await.answer(200, &queued);
        call.await.expect("no panic");
        *node = FakeNode::start().await;
    }
}

/// Behind a port-forward the leader's address may be that of another cluster, which would do what it is
/// asked for.
#[tokio::test]
async fn a_client_stays_with_the_cluster_that_answered_first() {
    let mut given = FakeNode::start().await;
    let mut other = FakeNode::start().await;
    let client = client([&given.url], options());
    let ask = || {
        let client = client.clone();
        tokio::spawn(async move { client.launch(launch()).await.expect("launched") })
    };
    let call = ask();
    let request = given.asked().await;
    assert_eq!(request.headers.get("fermata-cluster"), None);
    let queued = job(&json!("j"), "queued");
    request.answer_with_leader(201, &other.url, &queued);
    call.await.expect("no panic");

    let call = ask();
    let request = other.asked().await;
    assert_eq!(request.headers["fermata-cluster"], "here", "it can refuse");
    request.answer_elsewhere(421, &problem("wrong_cluster", 421));
    let request = given.asked().await;
    request.answer_with_leader(201, &other.url, &queued);
    call.await.expect("no panic");
    let call = ask();
    given.asked().await.answer(201, &queued);
    call.await.expect("no panic");

    // Nor does it do anything in a cluster that was founded anew in the place of its own: that is told
    // once its own was asked in vain for long.
    drop(other);
    let elsewhere = problem("wrong_cluster", 421);
    let mut asked_in_vain = async || {
        let client = client.clone();
        let mut call = tokio::spawn(async move { client.launch(launch()).await });
        loop {
            tokio::select! {
                result = &mut call => break result.expect("no panic").expect_err("not done"),
                asked = given.asked() => asked.answer_elsewhere(421, &elsewhere),
            }
            skip(Duration::from_secs(5)).await;
        }
    };
    assert_eq!(asked_in_vain().await.code(), None, "it may come back");
    skip(Duration::from_secs(60)).await;
    assert_eq!(asked_in_vain().await.code(), None, "it was not asked");
    let mut told = None;
    for _ in 0..4 {
        told = told.or(asked_in_vain().await.code());
    }
    assert_eq!(told, Some(ErrorCode::WrongCluster));
}

/// Behind a port-forward every answer names a leader that cannot be connected to from here.
#[tokio::test]
async fn a_leader_out_of_reach_is_not_tried_with_every_call() {
    let mut follower = FakeNode::start().await;
    let leader_url = dead_url().await;
    let client = client([&follower.url], patient());
    let queued = job(&json!("j"), "queued");
    // The first call brings the hint, the second one finds nobody there.
    for _ in 0..2 {
        let call = look(&client);
        let request = follower.asked().await;
        request.answer_with_leader(200, &leader_url, &queued);
        call.await.expect("no panic");
    }
    // Were it tried again, it would be found now.
    let mut leader = FakeNode::start_at(&leader_url).await;
    let call = look(&client);
    let request = follower.asked().await;
    request.answer_with_leader(200, &leader_url, &queued);
    call.await.expect("no panic");
    skip(Duration::from_secs(10)).await;
    let call = look(&client);
    let request = follower.asked().await;
    request.answer_with_leader(200, &leader_url, &queued);
    call.await.expect("no panic");
    let call = look(&client);
    leader.asked().await.answer(200, &queued);
    call.await.expect("no panic");
}

/// A leader that was started anew is followed at once where it is one of the client's own nodes.
#[tokio::test]
async fn a_leader_that_answers_again_is_followed() {
    let mut follower = FakeNode::start().await;
    let leader_url = dead_url().await;
    let client = client([&follower.url, &leader_url], patient());
    let queued = job(&json!("j"), "queued");
    for _ in 0..2 {
        let call = look(&client);
        let request = follower.asked().await;
        request.answer_with_leader(200, &leader_url, &queued);
        call.await.expect("no panic");
    }
    let mut leader = FakeNode::start_at(&leader_url).await;
    // The follower cannot do it, so the other node is asked. It cannot either, but it is there.
    let call = look(&client);
    for node in [&mut follower, &mut leader] {
        let request = node.asked().await;
        request.answer(503, &problem("no_leader", 503));
    }
    let request = follower.asked().await;
    request.answer_with_leader(200, &leader_url, &queued);
    call.await.expect("no panic");
    let call = look(&client);
    leader.asked().await.answer(200, &queued);
    call.await.expect("no panic");
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_left_for_another() {
    let mut paused = FakeNode::start().await;
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        answer_timeout: Duration::from_millis(100),
        ..options()
    };
    let client = client([&paused.url, &node.url], options);
    // Whichever is asked first, the second one to be asked is the other.
    let call = tokio::spawn(async move { client.job("j").await });
    let request = tokio::select! {
        first = paused.asked() => {
            let second = node.asked().await;
            drop(first);
            second
        }
        first = node.asked() => first,
    };
    request.answer(200, &job(&json!("j"), "queued"));
    call.await.expect("no panic").expect("answered");
}

#[tokio::test]
async fn a_reset_is_not_repeated_once_it_may_have_been_done() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let resetting = client.clone();
    let window = tokio::spawn(async move { resetting.reset_window("cap:a/b").await });
    is_done_once(&mut node, "/v1/windows/cap:a%2Fb", window).await;
    let stats = tokio::spawn(async move { client.reset_stats().await });
    is_done_once(&mut node, "/v1/stats", stats).await;
}

async fn is_done_once(
    node: &mut FakeNode,
    target: &str,
    call: JoinHandle<Result<(), ClientError>>,
) {
    // `no_leader` is a definite no: again.
    node.asked().await.answer(503, &problem("no_leader", 503));
    let request = node.asked().await;
    assert_eq!(
        (request.method.as_str(), request.target.as_str()),
        ("DELETE", target)
    );
    request.hang_up();
    let result = soon("an outcome", call).await.expect("no panic");
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{target}: {result:?}"
    );
    assert!(node.is_quiet());
}

#[tokio::test]
async fn a_no_is_a_value() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let cases = [
        (429, "rate_limited", ErrorCode::RateLimited),
        (404, "event_missing", ErrorCode::EventMissing),
        (409, "id_conflict", ErrorCode::IdConflict),
        // 503, and definite all the same.
        (503, "no_server", ErrorCode::NoServer),
        (503, "cluster_full", ErrorCode::ClusterFull),
    ];
    for (status, name, code) in cases {
        let client = client.clone();
        let call = tokio::spawn(async move { client.launch(launch()).await });
        let request = node.asked().await;
        let mut problem = problem(name, status);
        problem["job"] = job(&request.body["id"], "aborted");
        problem["retry_with"] = json!("new_id");
        request.answer(status, &problem);
        let error = call.await.expect("no panic").expect_err("refused");
        assert_eq!(error.code(), Some(code));
        let ClientError::Refused(problem) = error else {
            panic!("{name} is a refusal");
        };
        assert_eq!(problem.job.map(|job| job.state), Some(JobState::Aborted));
    }
    assert!(node.is_quiet(), "none was repeated");
}

#[tokio::test]
async fn what_is_no_answer_of_a_node_is_told_as_such() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    for (status, body) in [(200, "<html>"), (200, "{}"), (404, "gone"), (302, "")] {
        let client = client.clone();
        let call = tokio::spawn(async move { client.job("j").await });
        node.asked().await.answer_text(status, body);
        let result = call.await.expect("no panic");
        assert!(
            matches!(&result, Err(ClientError::Unexpected { status: told, .. }) if *told == status),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn a_held_call_says_how_long_it_waits() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let call = tokio::spawn(async move {
        let hold = Duration::from_millis(1_500);
        client.launch_and_wait(launch(), Wait::End, hold).await
    });
    let request = node.asked().await;
    assert_eq!(request.target, "/v1/jobs?timeout_s=2&wait=end");
    let id = request.body["id"].clone();
    skip(Duration::from_secs(2)).await;
    request.answer(202, &job(&id, "queued"));
    let job = call.await.expect("no panic").expect("answered");
    assert_eq!(job.state, JobState::Queued);
}

/// A node refuses to hold an answer for more than an hour, and one that ends does not hold it.
#[tokio::test]
async fn a_long_wait_is_many_calls() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], patient());
    let call = tokio::spawn(async move {
        let day = Duration::from_secs(86_400);
        client.launch_and_wait(launch(), Wait::End, day).await
    });
    let request = node.asked().await;
    assert_eq!(request.target, "/v1/jobs?timeout_s=10&wait=end");
    let id = request.body["id"].clone();
    request.answer(202, &job(&id, "queued"));
    let look = format!(
        "/v1/jobs/{}?timeout_s=10&wait=end",
        id.as_str().expect("text")
    );
    let request = node.asked().await;
    assert_eq!(request.target, look);
    skip(Duration::from_secs(10)).await;
    request.answer(202, &job(&id, "active"));
    let request = node.asked().await;
    assert_eq!(request.target, look);
    request.answer(200, &job(&id, "complete"));
    let job = call.await.expect("no panic").expect("answered");
    assert_eq!(job.state, JobState::Complete);
}

/// The node that held the launch would have refused it; a later one only shows the job.
#[tokio::test]
async fn a_launch_that_was_refused_late_is_refused() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], patient());
    let call = tokio::spawn(async move {
        let hour = Duration::from_secs(3_600);
        client.launch_and_wait(launch(), Wait::Start, hour).await
    });
    let request = node.asked().await;
    let id = request.body["id"].clone();
    request.answer(202, &job(&id, "queued"));
    let mut aborted = job(&id, "aborted");
    aborted["reason"] = "rate_limited".into();
    node.asked().await.answer(200, &aborted);
    let error = call.await.expect("no panic").expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::RateLimited), "{error}");
}

#[tokio::test]
async fn a_launch_is_done_though_nobody_tells_how_it_went_on() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], impatient());
    let call = tokio::spawn(async move {
        let hold = Duration::from_secs(1);
        client.launch_and_wait(launch(), Wait::End, hold).await
    });
    let request = node.asked().await;
    let id = request.body["id"].clone();
    request.answer(202, &job(&id, "queued"));
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.asked() => request.answer(503, &problem("no_leader", 503)),
        }
    };
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{result:?}"
    );
}

/// It was launched, and may have run: to be told that it is unknown would have it launched again.
#[tokio::test]
async fn a_launch_is_done_though_its_job_is_forgotten() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], patient());
    let call = tokio::spawn(async move {
        let hold = Duration::from_secs(9);
        client.launch_and_wait(launch(), Wait::End, hold).await
    });
    let request = node.asked().await;
    let id = request.body["id"].clone();
    request.answer(202, &job(&id, "active"));
    node.asked().await.answer(404, &problem("unknown_job", 404));
    let job = call.await.expect("no panic").expect("launched");
    assert_eq!(job.state, JobState::Active);
}

/// What a program is told by others it may hand on: nothing of it ends the program.
#[tokio::test]
async fn no_value_is_too_large() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: Duration::MAX,
        answer_timeout: Duration::MAX,
        connect_timeout: Duration::MAX,
        connections_max: usize::MAX,
    };
    let client = client([&node.url], options);
    let long = "x".repeat(70_000);
    let query = JobsQuery {
        after: Some(long.clone()),
        ..JobsQuery::default()
    };
    let url = format!("http://{long}:1");
    let connected = Client::connect([&url]).map(|_| ());
    assert!(matches!(connected, Err(ClientError::InvalidUrl { .. })));
    for refused in [
        client.job(&long).await.map(|_| ()),
        client.jobs(&query).await.map(|_| ()),
        client.heartbeat(&long, None).await.map(|_| ()),
    ] {
        let Err(ClientError::InvalidRequest(why)) = refused else {
            panic!("{refused:?}");
        };
        assert!(why.contains("70"), "{why}");
    }
    let polling = client.clone();
    let poll = tokio::spawn(async move {
        let poll = PollRequest {
            wait_ms: Some(u64::MAX),
            ..PollRequest::default()
        };
        polling.poll_once("s1", &poll, Duration::MAX).await
    });
    let poll_answer = json!({"lease_ms": 1, "server_timeout_ms": 1});
    node.asked().await.answer(200, &poll_answer);
    poll.await.expect("no panic").expect("answered");
    let wait =
        tokio::spawn(async move { client.job_and_wait("j", Wait::End, Duration::MAX).await });
    let look = node.asked().await;
    assert_eq!(look.target, "/v1/jobs/j?timeout_s=10&wait=end");
    look.answer(200, &job(&json!("j"), "complete"));
    wait.await.expect("no panic").expect("answered");
}

/// A node that was just started answers a little late. It must not be taken for one that does not.
#[tokio::test]
async fn who_takes_a_held_call_over_holds_the_rest_and_has_time_to_answer() {
    const HOLD: Duration = Duration::from_secs(2);
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: Duration::from_secs(1),
        ..ClientOptions::default()
    };
    let client = client([&node.url], options);
    let call = tokio::spawn(async move { client.job_and_wait("j", Wait::End, HOLD).await });
    let first = node.asked().await;
    assert_eq!(first.target, "/v1/jobs/j?timeout_s=2&wait=end");
    // The node holds it for a while, in which nobody else is asked, and dies.
    let other = timeout(HOLD * 3 / 5, node.asked()).await;
    assert!(other.is_err(), "asked again while the call was held");
    first.hang_up();
    let second = node.asked().await;
    let held_ms = match second.target.as_str() {
        "/v1/jobs/j?timeout_s=1&wait=end" => 1_000,
        "/v1/jobs/j?timeout_s=0&wait=end" => 0,
        other => panic!("{other}: longer than the rest"),
    };
    let time_ms = second.headers["fermata-timeout-ms"].to_str();
    let time_ms: u64 = time_ms.expect("text").parse().expect("a number");
    assert!(time_ms >= held_ms + 500, "{time_ms} ms to hold {held_ms}");
    second.answer(200, &job(&json!("j"), "complete"));
    call.await.expect("no panic").expect("answered");
}

#[test]
fn many_launches_are_split_by_number_and_by_bytes() {
    for (count, params_bytes, sizes) in [
        (0, 2, &[][..]),
        (2_500, 2, &[1_000, 1_000, 500]),
        (900, 15_000, &[556, 344]),
    ] {
        let params = format!("{:?}", "x".repeat(params_bytes - 2));
        let launch = LaunchRequest {
            params: Some(Params::from_json(&params).expect("JSON")),
            ..launch()
        };
        let mut split = Vec::new();
        for jobs in batches(std::iter::repeat_n(launch, count)) {
            split.push(jobs.len());
            assert!(jobs.iter().all(|job| job.id.is_some()));
            let body = serde_json::to_string(&LaunchBatch { jobs }).expect("JSON");
            assert!(body.len() <= BODY_BYTES_MAX, "{}", body.len());
        }
        assert_eq!(split, sizes, "{count} of {params_bytes} bytes");
    }
}

#[tokio::test]
async fn filters_are_encoded() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let call = tokio::spawn(async move {
        let query = JobsQuery {
            pool: Some("cap:a&b=c d/ü".to_owned()),
            state: Some(JobState::Queued),
            limit: Some(5),
            ..JobsQuery::default()
        };
        client.jobs(&query).await
    });
    let request = node.asked().await;
    assert_eq!(
        request.target,
        "/v1/jobs?limit=5&pool=cap:a%26b%3Dc%20d%2F%C3%BC&state=queued"
    );
    request.answer(200, &json!({"items": [job(&json!("j"), "queued")]}));
    let page = call.await.expect("no panic").expect("answered");
    assert_eq!((page.items.len(), page.after), (1, None));
}

#[tokio::test]
async fn no_more_connections_than_allowed_are_used() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 2,
        answer_timeout: DEADLINE,
        ..options()
    };
    let client = client([&node.url], options);
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..6 {
        let client = client.clone();
        calls.spawn(async move { client.job("j").await.map(|_| ()) });
    }
    for _ in 0..3 {
        let (first, second) = (node.asked().await, node.asked().await);
        assert!(
            node.is_quiet(),
            "a third call before one of the two was answered"
        );
        first.answer(200, &job(&json!("j"), "queued"));
        second.answer(200, &job(&json!("j"), "queued"));
    }
    while let Some(call) = soon("the calls end", calls.join_next()).await {
        call.expect("no panic").expect("answered");
    }
}

/// Else who waits for its jobs could not confirm, end or cancel any.
#[tokio::test]
async fn nothing_waits_behind_calls_that_are_held() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 1,
        ..options()
    };
    let client = client([&node.url], options);
    let mut holding = Vec::new();
    for _ in 0..2 {
        let client = client.clone();
        holding.push(tokio::spawn(async move {
            client.job_and_wait("held", Wait::End, DEADLINE).await
        }));
    }
    let held = node.asked().await;
    let answer = json!({"state": "active", "attempt": 1, "lease_s": 30, "cancel": false});
    let completed = CompletedRequest {
        attempt: 1,
        code: 0,
        description: None,
    };
    let calls = tokio::spawn(async move {
        client.started("j", 1).await.expect("answered");
        client.heartbeat("j", Some(1)).await.expect("answered");
        client.completed("j", &completed).await.expect("answered");
        client.cancel("j").await.expect("answered");
    });
    for (call, answer) in [
        ("started", &answer),
        ("heartbeat", &answer),
        ("completed", &job(&json!("j"), "complete")),
        ("cancel", &job(&json!("j"), "aborted")),
    ] {
        let asked = node.asked().await;
        assert_eq!(asked.target, format!("/v1/jobs/j/{call}"));
        asked.answer(200, answer);
    }
    calls.await.expect("answered");
    assert!(node.is_quiet(), "held calls wait for each other");
    held.answer(200, &job(&json!("held"), "complete"));
    // A second each, so that none of many waits for long.
    let next = node.asked().await.target;
    assert_eq!(next, "/v1/jobs/held?timeout_s=1&wait=end");
}

/// The answer that said so may have been lost.
#[tokio::test]
async fn a_job_that_was_cancelled_before_is_cancelled() {
    for (reason, is_done) in [("cancelled", true), ("server_lost", false)] {
        let mut node = FakeNode::start().await;
        let client = client([&node.url], options());
        let cancel = tokio::spawn(async move { client.cancel("j").await });
        let mut refused = problem("final", 409);
        refused["job"] = job(&json!("j"), "aborted");
        refused["job"]["reason"] = reason.into();
        node.asked().await.answer(409, &refused);
        let cancelled = soon("an answer", cancel).await.expect("no panic");
        assert_eq!(cancelled.is_ok(), is_done, "{reason}: {cancelled:?}");
    }
}

#[test]
fn only_nodes_are_accepted() {
    let none: [&str; 0] = [];
    assert!(Client::connect(none).is_err());
    for url in [
        "",
        "127.0.0.1:7400",
        "ftp://a:1",
        "http://a:74000",
        "http://:1",
        "http://a:1/v1",
        "http://u:p@a:1",
        "http://a:1?x",
    ] {
        assert!(Client::connect([url]).is_err(), "{url}");
    }
    assert!(Client::connect(["http://a:1/", "https://a:1", "http://[::1]:7400"]).is_ok());
}

#[tokio::test]
async fn an_idle_connection_is_dropped_before_the_server_closes_it() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], patient());
    for (idle_ms, is_first) in [
        (0, true),
        (1_000, true),
        (SERVER_IDLE_MS_MAX - 5_000, false),
    ] {
        skip(Duration::from_millis(idle_ms)).await;
        let looking = look(&client);
        let asked = node.asked().await;
        assert_eq!(asked.connection == 0, is_first, "after {idle_ms} ms");
        asked.answer(200, &job(&json!("j"), "queued"));
        looking.await.expect("no panic");
    }
}

#[tokio::test]
async fn an_election_moves_only_requests_that_are_safe_to_repeat() {
    let mut old = FakeNode::start_watchable().await;
    let mut follower = FakeNode::start_watchable().await;
    let mut new = FakeNode::start().await;
    let client = client([&old.url], patient());
    let view = |is_leader, term, url: &str| json!({"is_leader": is_leader, "leader": {"term": term, "url": url}});

    let once = client.clone();
    let resetting = tokio::spawn(async move { once.reset_stats().await });
    let reset = old.asked().await;
    let waiting =
        tokio::spawn(async move { client.launch_and_wait(launch(), Wait::End, DEADLINE).await });
    let frozen = old.asked_for("the launch", |it| it.method == "POST").await;

    // The client has had no response yet, so only the watch can discover the follower.
    let first = old.asked().await;
    first.answer_with_members(200, &follower.url, &view(true, 4, &old.url));
    follower
        .asked()
        .await
        .answer(200, &view(false, 4, &old.url));
    // An outdated view moves nothing.
    follower
        .asked()
        .await
        .answer(200, &view(false, 3, &new.url));
    let watch = follower.asked().await;
    assert_eq!(watch.target, "/v1/cluster/leader?after_term=4");
    assert!(old.is_quiet() && new.is_quiet());

    watch.answer(200, &view(false, 5, &new.url));
    let repeated = new.asked().await;
    assert_eq!(repeated.body, frozen.body);
    repeated.answer(201, &job(&frozen.body["id"], "complete"));
    waiting.await.expect("no panic").expect("the job");

    reset.answer(404, &problem("not_found", 404));
    let error = resetting.await.expect("no panic").expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::NotFound));
    assert!(new.is_quiet());
}
