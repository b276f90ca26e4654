//! Runs the `sh` blocks of `docs/tutorial.md` and checks the results that the page promises.
//!
//! The blocks run as written, except that `fermata dev` gets free ports. The environment selects
//! JSON output, so the assertions do not depend on the wording of messages.

use jiff::{SignedDuration, Timestamp};
use rustix::process::Signal;
use serde_json::{Deserializer, Value, json};
use tempfile::TempDir;

use crate::shell::{Shell, blocks};

const PAGE: &str = include_str!("../../../../docs/tutorial.md");

#[tokio::test]
async fn documented_commands_work() {
    let mut tutorial = Tutorial::new();
    let node = tutorial.start_node("Start a node").await;

    let quotas = tutorial.json("Define a quota").await;
    assert_eq!(quotas.last().expect("the quota")["max"], 2);

    let applied = tutorial.json("Define an event").await;
    assert_eq!(applied[0]["id"], "sync");

    let jobs = tutorial.json("Run a job").await;
    let first = &jobs[1];
    assert_succeeded(first, "first");
    assert_eq!(first["pool"], "cap:crm");
    assert_eq!(text(&first["description"]).trim(), r#"{"account": 42}"#);

    let jobs = tutorial.json("Reach the limit").await;
    assert_succeeded(&jobs[0], "second");
    assert_succeeded(&jobs[1], "third");
    assert_eq!(jobs[2]["state"], "queued");

    let why = &tutorial.json("Ask why a job waits").await[0];
    let gates = &why["gates"];
    assert_eq!(column(gates, "gate"), json!(["slot", "rate", "server"]));
    assert_eq!(column(gates, "open"), json!([true, false, true]));
    assert_eq!(gates[1]["window"]["count"], 3);
    assert_eq!(gates[1]["window"]["max"], 3);
    assert_eq!(why["earliest_is_exact"], true);
    let wait = timestamp(&why["earliest_at"]).duration_since(timestamp(&first["started_at"]));
    assert_eq!(wait, SignedDuration::from_hours(1));

    let updates = tutorial.json("Raise the limit").await;
    assert_succeeded(updates.last().expect("the watched job"), "fourth");

    let audit = &tutorial.json("Review the changes").await[0];
    let mut records = audit["items"].as_array().expect("records").clone();
    // The worker registers its server concurrently with the first steps.
    records.retain(|record| record["action"] != "put_server");
    let actions = column(&records.into(), "action");
    assert_eq!(
        actions,
        json!(["put_settings", "put_event", "put_settings"])
    );

    let output = tutorial.run("Limit an existing command").await;
    assert_eq!(output, "report 1\nexit code 75\n");

    let output = tutorial.run("Handle an incident").await;
    assert!(output.contains(r#""value": 45000"#), "{output}");

    assert_eq!(tutorial.blocks.next(), None, "a block was not run");
    node.signal(Signal::INT);
    node.finish().await;
    let files = tutorial.directory.path().read_dir().expect("a directory");
    assert_eq!(files.count(), 0, "the node deletes its state");
}

/// The blocks that have not run yet, and the environment to run them in.
struct Tutorial {
    /// Section heading and script, in page order.
    blocks: std::vec::IntoIter<(&'static str, &'static str)>,
    directory: TempDir,
    url: Option<String>,
}

impl Tutorial {
    fn new() -> Self {
        Self {
            blocks: blocks(PAGE).into_iter(),
            directory: TempDir::new().expect("a temporary directory"),
            url: None,
        }
    }

    /// Starts the next block and waits until the node prints its addresses.
    async fn start_node(&mut self, heading: &str) -> Shell {
        let script = self.next_block(heading);
        let ports = "--listen 127.0.0.1:0 --peer-listen 127.0.0.1:0";
        let mut node = self.spawn(&format!("exec {script} {ports}"));
        self.url = Some(text(&node.read_json().await["client_url"]).to_owned());
        node
    }

    /// Runs the next block and returns its standard output.
    async fn run(&mut self, heading: &str) -> String {
        let script = self.next_block(heading);
        self.spawn(script).finish().await
    }

    /// Runs the next block and returns the JSON values that it printed.
    async fn json(&mut self, heading: &str) -> Vec<Value> {
        let output = self.run(heading).await;
        let values: Result<_, _> = Deserializer::from_str(&output).into_iter().collect();
        values.expect("JSON output")
    }

    fn next_block(&mut self, expected_heading: &str) -> &'static str {
        let (heading, script) = self.blocks.next().expect("another block");
        assert_eq!(heading, expected_heading);
        script
    }

    fn spawn(&self, script: &str) -> Shell {
        Shell::spawn(script, self.directory.path(), self.url.as_deref())
    }
}

#[track_caller]
fn assert_succeeded(job: &Value, id: &str) {
    assert_eq!(job["id"], id);
    assert_eq!(job["state"], "complete");
    assert_eq!(job["code"], 0);
}

/// One field of every object in an array.
fn column(rows: &Value, field: &str) -> Value {
    let rows = rows.as_array().expect("an array");
    rows.iter().map(|row| row[field].clone()).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

fn timestamp(value: &Value) -> Timestamp {
    text(value).parse().expect("an RFC 3339 timestamp")
}
