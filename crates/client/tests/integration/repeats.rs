//! A caller's repeat of a submission is marked, and the client's own retry is not.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use fermata_api::jobs::Wait;
use fermata_api::time::Timestamp;
use fermata_client::{Client, Job};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::fake_node::{connect, within_deadline};
use crate::requests::{job, problem};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    Single,
    Waiting,
    Batch,
}

/// Returns the job, even if it was rejected.
async fn submit(client: &Client, form: Form, id: Option<&str>) -> Job {
    let request = id.into_iter().fold(client.submit("e"), |it, id| it.id(id));
    let result = match form {
        Form::Single => request.send().await,
        Form::Waiting => Box::pin(request.wait(Wait::End).send()).await,
        Form::Batch => {
            let batch = client.submit_batch(vec![request.into_launch()]).send();
            let result = batch.await.expect("a response").results.remove(0);
            return *result.job.or_else(|| result.problem?.job).expect("a job");
        }
    };
    result.unwrap_or_else(|error| error.job().expect("a rejected job"))
}

/// Submits to a node that marks `job` as repeated. Returns whether the caller sees the mark, and a warning.
async fn observe(form: Form, id: Option<&str>, mut job: Value, loses_response: bool) -> [bool; 2] {
    let log = NamedTempFile::new().expect("a file");
    let writer = Arc::new(log.reopen().expect("a file"));
    let _logging =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(writer).finish());
    let (mut node, client) = connect().await;
    job["repeated"] = json!(true);
    let (status, field, body) = if job["reason"] == "queue_full" {
        let mut problem = problem("queue_full", 429);
        problem["job"] = job;
        (429, "problem", problem)
    } else {
        (201, "job", job)
    };
    let serving = async {
        if loses_response {
            node.next_request().await.disconnect();
        }
        let request = node.next_request().await;
        if form == Form::Batch {
            request.respond(200, &json!({"results": [{"status": status, field: body}]}));
        } else {
            request.respond(status, &body);
        }
    };
    let both = Box::pin(async { tokio::join!(submit(&client, form, id), serving) });
    let (job, ()) = within_deadline("the job", both).await;
    let log = std::fs::read_to_string(log.path()).expect("a log");
    [
        job.repeated,
        log.contains("WARN") && log.contains("rerun the job"),
    ]
}

/// An ended job that was submitted long ago, with these fields.
fn ended(state: &str, fields: Value) -> Value {
    let mut ended = job(&json!("j"), state);
    ended["ended_at"] = ended["launched_at"].clone();
    if let (Some(all), Value::Object(fields)) = (ended.as_object_mut(), fields) {
        all.extend(fields);
    }
    ended
}

#[tokio::test]
async fn only_the_callers_repeat_is_marked_and_warned_about() {
    // Later than every call of this test, as the timestamp of a job that the call creates is.
    let later_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() + 3_600_000;
    let later = Timestamp::from_unix_ms(later_ms.try_into().unwrap());
    let failed = ended("complete", json!({"code": 3}));
    let own = ended("complete", json!({"code": 3, "launched_at": later}));
    let joined = ended(
        "complete",
        json!({"code": 3, "deduplicated": true, "ended_at": later}),
    );
    let aborted = |reason| ended("aborted", json!({"reason": reason}));
    let (chosen, warned, unmarked) = (Some("j"), [true, true], [false, false]);
    for (id, job, loses_response, expected) in [
        (chosen, failed.clone(), false, warned),
        (chosen, aborted("cancelled"), false, warned),
        (chosen, aborted("queue_full"), false, warned),
        (
            chosen,
            ended("complete", json!({"code": 0})),
            false,
            [true, false],
        ),
        (chosen, own.clone(), false, warned),
        (chosen, failed.clone(), true, warned),
        (chosen, own, true, unmarked),
        (chosen, joined, true, unmarked),
        (None, failed, true, unmarked),
        (None, aborted("queue_full"), true, unmarked),
    ] {
        for form in [Form::Single, Form::Waiting, Form::Batch] {
            let seen = Box::pin(observe(form, id, job.clone(), loses_response)).await;
            assert_eq!(seen, expected, "{form:?} {id:?} {loses_response} {job}");
        }
    }
}

#[tokio::test]
async fn mark_outlasts_a_wait_of_several_requests() {
    let (mut node, client) = connect().await;
    let serving = async {
        let mut queued = job(&json!("j"), "queued");
        queued["repeated"] = json!(true);
        node.next_request().await.respond(202, &queued);
        let done = ended("complete", json!({"code": 0}));
        node.next_request().await.respond(200, &done);
    };
    let both = Box::pin(async { tokio::join!(submit(&client, Form::Waiting, Some("j")), serving) });
    let (job, ()) = within_deadline("the job", both).await;
    assert!(job.repeated && job.has_succeeded(), "{job:?}");
}
