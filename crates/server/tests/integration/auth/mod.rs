//! API keys, roles, ownership and browsers.

mod abandoned_work;
mod batch;
mod bindings;
mod bound_reads;
mod browsers;
mod children;
mod confined_costs;
mod declarations;
mod event_controls;
mod groups;
mod idempotency;
mod isolated_workers;
mod isolation;
mod keys;
mod ownership;
mod quotas;
mod registration;
mod reruns;
mod restrictions;
mod roles;
mod rollout;
mod schedules;
mod sessions;
mod task_versions;
mod tasks;
mod withdrawals;
mod workflows;

use fermata_server::member::Start;
use fermata_server::{Auth, AuthMode, Options};
use serde_json::{Value, json};

use crate::harness::{Node, Response, until};

const ROOT: &str = "bootstrap-key-0123456789abcdef0123456789";

fn options(mode: AuthMode) -> Options {
    Options {
        auth: Some(Auth::new(ROOT, mode).expect("a valid key")),
        ..Options::default()
    }
}

fn required() -> Options {
    options(AuthMode::Required)
}

async fn secured() -> Node {
    Node::configured(1, Start::Bootstrap, required()).await
}

/// The founder, which leads unless there is an election, and a second voter.
async fn pair(first: Options, second: Options) -> [Node; 2] {
    let first = Node::configured(1, Start::Bootstrap, first).await;
    let peers = vec![first.replica.peer_address().to_string()];
    let second = Node::configured(2, Start::Join { peers }, second).await;
    until("two voters", || async {
        let members = first.replica.status().members;
        (members.iter().filter(|it| it.voter).count() == 2).then_some(())
    })
    .await;
    [first, second]
}

/// A well-formed secret that depends only on the name.
fn secret(name: &str) -> String {
    let digits: String = name.bytes().map(|byte| format!("{byte:02x}")).collect();
    format!("fermata_{digits:0>64}")
}

impl Node {
    /// Sends `METHOD /path` once. An empty key is left out.
    async fn try_as(&self, key: &str, request: &str, body: Value) -> Response {
        let (method, target) = request.split_once(' ').expect("METHOD /path");
        let bearer = format!("Bearer {key}");
        let headers = Vec::from_iter((!key.is_empty()).then_some(("authorization", &*bearer)));
        self.json(method.parse().expect("a method"), target, &headers, body)
            .await
    }

    /// Like [`Self::try_as`], but waits out elections.
    async fn send_as(&self, key: &str, request: &str, body: Value) -> Response {
        until(request, || async {
            let response = self.try_as(key, request, body.clone()).await;
            (response.status != 503).then_some(response)
        })
        .await
    }

    async fn expect(&self, status: u16, key: &str, request: &str, body: Value) -> Value {
        let response = self.send_as(key, request, body.clone()).await;
        assert_eq!(
            response.status,
            status,
            "{request} {body}: {}",
            response.json()
        );
        response.json()
    }

    async fn create_key(&self, id: &str, mut body: Value) -> String {
        (body["id"], body["secret"]) = (json!(id), json!(secret(id)));
        self.expect(201, ROOT, "POST /v1/keys", body).await;
        secret(id)
    }
}
