//! API keys and start-action header values stay out of all output.

use std::fs;

use fermata_e2e::{
    BOOTSTRAP_KEY, Cluster, ClusterOptions, DEADLINE, Worker, WorkerOptions, binary, read_files,
};
use serde_json::{Value, json};
use tokio::process::Command;

const HEADER_VALUE: &str = "start-action-token-4711";
const WRONG_KEY: &str = "a-key-that-the-cluster-does-not-know";

struct Secrets(Vec<String>);

impl Secrets {
    fn assert_absent(&self, source: &str, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        for secret in &self.0 {
            // Derived `Debug` prints byte buffers as lists of numbers.
            let numbers = format!("{:?}", secret.as_bytes());
            for form in [secret.as_str(), numbers.trim_matches(['[', ']'])] {
                if let Some(at) = text.find(form) {
                    let line = text[..at].rsplit('\n').next().unwrap_or_default();
                    panic!("{source} contains {secret} after: {line:.400}");
                }
            }
        }
    }

    /// Runs a command, checks its exit code and output, and returns its stdout.
    async fn run(&self, command: &mut Command, code: i32) -> String {
        let output = command.env("RUST_LOG", "trace").output().await;
        let output = output.expect("the binary runs");
        let source = format!("{:?}", command.as_std().get_args());
        assert_eq!(output.status.code(), Some(code), "{source}: {output:?}");
        self.assert_absent(&source, &output.stdout);
        self.assert_absent(&source, &output.stderr);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// An event whose start action fails, which is when the most gets logged.
fn event(cluster: &Cluster, on_failure: &str, header_value: &str) -> Value {
    json!({
        "limits": [{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}],
        "on_start": {
            "url": format!("http://{}/hook", cluster.node(1).client),
            "headers": {"x-token": header_value},
            "on_failure": on_failure,
        },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_start_action_headers_appear_in_no_output() {
    let flags = ["--log", "trace", "--profile", "wan"];
    let mut cluster = Cluster::secured_with(ClusterOptions {
        nodes: 2,
        flags: flags.map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    })
    .await;
    let request = json!({"id": "app", "role": "submitter", "limits": true});
    let (_, app_key) = cluster.create_key(request).await;
    let (_, worker_key) = cluster
        .create_key(json!({"id": "w", "role": "worker"}))
        .await;
    let keys = [BOOTSTRAP_KEY, WRONG_KEY, &app_key, &worker_key].map(str::to_owned);
    let secrets = Secrets([&keys[..], &[HEADER_VALUE.to_owned()]].concat());

    let mut host = cluster.client_host(&worker_key);
    host.environment.push(("RUST_LOG".into(), "trace".into()));
    let environment = cluster.directory().join("job-environment.log");
    let script = format!("env > '{}'", environment.display());
    let options = WorkerOptions {
        command: ["sh", "-c", &script].map(str::to_owned).to_vec(),
        host: Some(host),
        ..WorkerOptions::sleeping("w", cluster.urls())
    };
    let worker = Worker::start(options, cluster.directory());
    let follower = cluster.api(cluster.follower().await);
    for name in ["continue", "abort"] {
        let event = event(&cluster, name, HEADER_VALUE);
        follower
            .must_put(&format!("/v1/events/{name}"), &event)
            .await;
    }
    check_commands(&cluster, &secrets, &app_key).await;
    check_responses(&cluster, &secrets, &app_key).await;
    assert!(
        fs::read_to_string(environment)
            .unwrap()
            .contains("FERMATA_JOB=")
    );
    worker.stop(DEADLINE).await;

    for id in [1, 2] {
        assert!(cluster.node(id).process().output().contains("TRACE"));
        cluster.kill(id).await;
        for format in ["text", "json"] {
            let mut check = cluster.serve_command(id);
            secrets
                .run(check.args(["--check", "--output", format]), 0)
                .await;
            let mut inspect = Command::new(binary());
            inspect.arg("inspect").arg(&cluster.node(id).data);
            secrets.run(inspect.args(["--output", format]), 0).await;
        }
    }
    for (path, (bytes, _)) in read_files(cluster.directory()) {
        if path.parent() == Some(cluster.directory()) && path != cluster.security().key_file() {
            secrets.assert_absent(&path.display().to_string(), &bytes);
        }
    }
}

async fn check_commands(cluster: &Cluster, secrets: &Secrets, app_key: &str) {
    for (key, line, code, expected) in [
        (
            app_key,
            "job submit continue --wait end --timeout 30",
            0,
            "",
        ),
        (
            app_key,
            "job submit abort --id a --wait end --timeout 30",
            1,
            "",
        ),
        (app_key, "job show a --output json", 0, r#""code": 125"#),
        (app_key, "event show abort --output json", 0, "x-token"),
        (app_key, "event list --output json", 0, "x-token"),
        (app_key, "exec --key k --max 1 -- env", 0, "FERMATA_PERMIT="),
        (app_key, "key list", 4, ""),
        (WRONG_KEY, "job list", 4, ""),
        (WRONG_KEY, "worker --server x -- true", 4, ""),
        (BOOTSTRAP_KEY, "key list --output json", 0, "submitter"),
        (BOOTSTRAP_KEY, "audit --values --output json", 0, "key:app"),
        (
            BOOTSTRAP_KEY,
            "serve --check --id 1 --data unused --bootstrap",
            0,
            "",
        ),
    ] {
        let mut command = cluster.client_host(key).command();
        command
            .current_dir(cluster.directory())
            .args(line.split(' '));
        command.env("FERMATA_BOOTSTRAP_KEY", BOOTSTRAP_KEY);
        let output = secrets.run(&mut command, code).await;
        assert!(output.contains(expected), "{line}: {output}");
    }
}

async fn check_responses(cluster: &Cluster, secrets: &Secrets, app_key: &str) {
    let bad_header = event(cluster, "abort", &format!("{HEADER_VALUE}\n"));
    let bad_key = json!({"id": "x", "role": "viewer", "secret": WRONG_KEY});
    for api in [cluster.api(1), cluster.api(2)] {
        let login = async |key| api.post("/v1/session", &json!({"key": key})).await;
        for (response, is_success) in [
            (api.put("/v1/events/bad", &bad_header).await, false),
            (api.post("/v1/keys", &bad_key).await, false),
            (login(WRONG_KEY).await, false),
            (login(app_key).await, true),
            (api.get("/metrics").await, true),
        ] {
            assert_eq!(response.status.is_success(), is_success, "{response:?}");
            secrets.assert_absent("a response", format!("{response:?}").as_bytes());
        }
    }
}
