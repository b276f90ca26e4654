//! Plays random deploys, restarts, rollbacks and edits against a plain statement of the rule (S251).

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{DECLARE, DEFINE, ROOT, request, secured};
use crate::harness::Node;

/// One step of time is less than five minutes, and two are more.
const STEP_S: i64 = 200;

type Fields = BTreeMap<&'static str, Value>;

/// Five versions of one task's code.
fn code(version: usize) -> Fields {
    let fields = match version {
        0 => vec![("max", json!(5))],
        1 => vec![("max", json!(9)), ("retries", json!(3))],
        2 => vec![("max", json!(9)), ("priority", json!(4))],
        3 => vec![("retries", json!(0)), ("time_limit_s", json!(1))],
        _ => vec![("max", json!(2)), ("schedule", json!(["0 2 1 1 *"]))],
    };
    fields.into_iter().collect()
}

fn fields_of(event: &Value) -> Fields {
    let limit = |kind: &str, field: &str| {
        let mut limits = event["limits"].as_array().into_iter().flatten();
        (limits.find(|it| it["type"] == kind)).map_or(Value::Null, |it| it[field].clone())
    };
    let fields = [
        ("max", event["max"].clone()),
        ("priority", event["priority"].clone()),
        ("schedule", event["schedule"].clone()),
        ("retries", limit("retry", "amount")),
        ("time_limit_s", limit("time", "duration")),
    ];
    let is_set = |(name, it): &(&str, Value)| !(it.is_null() || (*name == "priority" && it == 0));
    fields.into_iter().filter(is_set).collect()
}

#[derive(Default)]
struct Model {
    now_s: i64,
    /// Oldest first.
    seen: Vec<usize>,
    left_at: BTreeMap<usize, i64>,
    defined_at: BTreeMap<usize, i64>,
    /// The version of each online worker, and whether its key may edit.
    workers: BTreeMap<String, (usize, bool)>,
    applied: Fields,
    event: Fields,
}

impl Model {
    fn newer_than(&self, version: usize) -> impl Iterator<Item = &usize> {
        (self.seen.iter().skip_while(move |it| **it != version)).skip(1)
    }

    fn is_online(&self, version: usize) -> bool {
        self.workers.values().any(|(of, _)| *of == version)
    }

    fn is_recent(&self, at: Option<&i64>) -> bool {
        at.is_some_and(|at| self.now_s < at + 300)
    }

    fn apply(&mut self, version: usize) {
        let new = code(version);
        for name in self.applied.keys().chain(new.keys()) {
            match new.get(name) {
                same if same == self.applied.get(name) => {}
                Some(value) => drop(self.event.insert(name, value.clone())),
                None => drop(self.event.remove(name)),
            }
        }
        self.applied = new;
    }

    fn start(&mut self, version: usize) {
        if !self.seen.contains(&version) {
            self.seen.push(version);
        }
        let blocks = |it: &usize| self.is_online(*it) || self.is_recent(self.defined_at.get(it));
        if !self.newer_than(version).any(blocks) {
            self.apply(version);
        }
    }

    fn define(&mut self, version: usize) {
        self.seen.retain(|it| *it != version);
        self.seen.push(version);
        self.left_at.insert(version, self.now_s);
        self.defined_at.insert(version, self.now_s);
        self.apply(version);
        self.event.extend(code(version));
    }

    fn settle(&mut self) {
        let blocks = |it: &usize| self.is_online(*it) || self.is_recent(self.left_at.get(it));
        let due = (self.workers.values())
            .find(|(version, may_edit)| *may_edit && !self.newer_than(*version).any(blocks));
        if let Some((version, _)) = due.copied() {
            self.apply(version);
        }
    }
}

async fn step(node: &Node, model: &mut Model, worker_key: &str, id: String, draws: &[u8]) {
    let version = usize::from(draws[1] % 5);
    let task = json!(code(version));
    match draws[0] % 16 {
        0..=3 => {
            node.start_worker(ROOT, &id, task).await;
            model.start(version);
            model.workers.insert(id, (version, true));
        }
        // Such a key is refused for lower limits that nobody has declared.
        4 if model.seen.contains(&version) => {
            node.start_worker(worker_key, &id, task).await;
            model.workers.insert(id, (version, false));
        }
        4..=9 => {
            let position = usize::from(draws[2]) % model.workers.len().max(1);
            if let Some(id) = model.workers.keys().nth(position).cloned()
                && let Some((version, _)) = model.workers.remove(&id)
            {
                node.stop_worker(&id).await;
                model.left_at.insert(version, model.now_s);
            }
        }
        10 => {
            node.expect(200, ROOT, DEFINE, request("worker", task))
                .await;
            model.define(version);
        }
        11 => {
            let (field, value) = (["max", "priority"][version % 2], json!(50 + draws[2] % 50));
            node.edit(field, value.clone()).await;
            model.event.insert(field, value);
        }
        12 => drop(
            node.expect(200, ROOT, DECLARE, request("submitter", task))
                .await,
        ),
        _ => {
            node.pass_time(STEP_S).await;
            model.now_s += STEP_S;
        }
    }
}

async fn play(seed: u32) {
    let (node, mut model) = (secured().await, Model::default());
    let worker_key = node.create_key("w", json!({"role": "worker"})).await;
    node.expect(200, ROOT, DEFINE, request("worker", json!(code(0))))
        .await;
    model.define(0);
    for number in 0..80 {
        let draws = Sha256::digest(format!("{seed} {number}"));
        step(&node, &mut model, &worker_key, format!("w{number}"), &draws).await;
        for (id, (_, may_edit)) in &model.workers {
            let key = if *may_edit { ROOT } else { &worker_key };
            node.poll_as(key, id, json!({})).await;
        }
        model.settle();
        let event = fields_of(&node.settled().await);
        assert_eq!(event, model.event, "seed {seed}, step {number}");
    }
}

#[tokio::test]
async fn random_deploys_restarts_rollbacks_and_edits_follow_the_rule() {
    join_all((0..4).map(play)).await;
}
