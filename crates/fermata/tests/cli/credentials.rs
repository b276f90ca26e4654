//! Key files, `fermata key`, and what workers and `exec` do with their keys.

use std::process::Command;

use tempfile::TempDir;

use crate::harness::{Cluster, Node, Running, Said, fermata, is_gone, line_of, say, wait_for};

const ADMIN: &str = "s3cr3t-bootstrap-key-for-the-cli-tests";
const EXEC: &str = "exec --key k --max 1 --lease-s 9 --if-unreachable run --";
/// Queues the job until a worker is online.
const SUBMIT: &str =
    r#"job submit --limits [{"type":"job","amount":1},{"type":"queue","amount":1}]"#;

fn start() -> Cluster {
    let folder = TempDir::new().expect("a directory");
    let mut command = fermata();
    command.env("FERMATA_BOOTSTRAP_KEY", ADMIN);
    let node = Node::start_as(command, folder.path(), 1, &["--bootstrap"]);
    Cluster { folder, node }
}

fn command(cluster: &Cluster, key: &str, line: &str) -> Command {
    let mut command = cluster.client();
    command.current_dir(cluster.folder.path());
    command.env("FERMATA_API_KEY", key).args(line.split(' '));
    command
}

fn run(cluster: &Cluster, key: &str, line: &str) -> Said {
    let said = say(&mut command(cluster, key, line));
    assert!(!format!("{said:?}").contains("s3cr3t"), "{said:?}");
    said
}

fn create(cluster: &Cluster, arguments: &str) -> String {
    let created = run(cluster, ADMIN, &format!("key create {arguments}"));
    created.ends(0, "only once").out.trim_end().to_owned()
}

#[test]
fn keys_are_created_listed_and_revoked() {
    let cluster = start();
    run(&cluster, "", "job list").ends(4, "FERMATA_API_KEY");
    let key = create(&cluster, "app --role submitter --event sync --for 1d");
    run(&cluster, ADMIN, "key create app --role viewer").ends(4, "id_conflict");
    run(&cluster, ADMIN, "key create x --role root").ends(2, "viewer, submitter");
    let list = run(&cluster, ADMIN, "key list").ends(0, "event:sync");
    assert!(!list.out.contains(&key));
    run(&cluster, &key, "job list").ends(0, "");
    run(&cluster, &key, "pool reset --all").ends(4, "permission denied");
    run(&cluster, &key, "key list --output json").ends(4, r#""reason":"forbidden""#);
    run(&cluster, &key, &format!("{EXEC} true")).ends(125, "permission denied");
    run(&cluster, &key, "worker --server w -- true").ends(4, "permission denied");
    for mistake in ["key revoke", "job list --api-key-file"] {
        let said = run(&cluster, ADMIN, &format!("{mistake} {key}")).ends(2, "but got");
        assert!(!said.err.contains(&key));
    }
    run(&cluster, ADMIN, "key revoke app").ends(0, "app revoked");
    run(&cluster, ADMIN, "key revoke app")
        .ends(3, "error: Not found")
        .ends(3, "app");
    run(&cluster, &key, "job list").ends(4, "authentication failed");
}

#[test]
fn key_files_are_trimmed_checked_and_preferred() {
    let cluster = start();
    let list = || run(&cluster, "wrong", "job list --api-key-file key");
    list().ends(2, "cannot read key");
    for (before, after) in [("", ""), ("", "\n"), ("\u{feff}", "\r\n")] {
        cluster.file("key", &format!("{before}{ADMIN}{after}"));
        list().ends(0, "");
    }
    for text in ["", "\n", "s3cr3t\ns3cr3t", &ADMIN.repeat(100)] {
        cluster.file("key", text);
        list().ends(2, "invalid key file");
    }
    run(&cluster, "s3cr3t x", "job list").ends(2, "invalid FERMATA_API_KEY");
}

#[test]
fn help_shows_no_key() {
    for name in ["serve", "dev", "worker", "exec", "job", "key", "backup"] {
        let keys = ["FERMATA_API_KEY", "FERMATA_BOOTSTRAP_KEY"].map(|name| (name, ADMIN));
        let said = say(fermata().envs(keys).args([name, "--help"])).ends(0, "Usage");
        assert!(!said.out.contains(ADMIN), "{name}");
    }
}

#[test]
fn revocation_stops_a_worker_and_its_job() {
    let cluster = start();
    let key = create(&cluster, "w --role worker --server w");
    let mut worker = command(&cluster, &key, "worker --server w -- sh -c");
    worker.arg("echo $$ > pid; exec sleep 600");
    let mut worker = Running::start(&mut worker, cluster.path("worker.log"));
    run(&cluster, ADMIN, SUBMIT).ends(0, "");
    let pid = line_of(&cluster.path("pid"));
    run(&cluster, ADMIN, "key revoke w").ends(0, "");
    worker.ends(4);
    worker.logs("authentication failed");
    is_gone(&pid);
}

#[test]
fn revocation_stops_held_and_waiting_permits() {
    let cluster = start();
    let key = create(&cluster, "cron --role submitter --limits --capacity-key k");
    let exec = |log, script| {
        let mut exec = command(&cluster, &key, EXEC);
        Running::start(exec.args(["sh", "-c", script]), cluster.path(log))
    };
    let script = "trap 'echo > terminated; exit' TERM; echo > started; sleep 600 & wait";
    let mut holder = exec("holder.log", script);
    line_of(&cluster.path("started"));
    let mut waiter = exec("waiter.log", "echo > ran");
    wait_for("a queued job", || {
        run(&cluster, ADMIN, "job list")
            .out
            .contains("queued")
            .then_some(())
    });
    run(&cluster, ADMIN, "key revoke cron").ends(0, "");
    waiter.ends(125);
    waiter.logs("authentication failed");
    holder.ends(76);
    holder.logs("authentication failed");
    assert!(cluster.path("terminated").exists());
    assert!(!cluster.path("ran").exists());
}

#[test]
fn commands_and_helpers_inherit_no_credentials() {
    let cluster = start();
    let file = cluster.file("s3cr3t.key", ADMIN);
    let variables = [
        ("FERMATA_API_KEY_FILE", file.as_str()),
        ("FERMATA_BOOTSTRAP_KEY", ADMIN),
        ("FERMATA_BOOTSTRAP_KEY_FILE", &file),
        ("OTEL_EXPORTER_OTLP_HEADERS", "token=s3cr3t"),
        ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "token=s3cr3t"),
        ("ORDINARY", "inherited"),
    ];
    run(&cluster, ADMIN, SUBMIT).ends(0, "");
    for (name, line) in [("exec", EXEC), ("worker", "worker --server w --")] {
        let script = format!("echo $$ $PPID > {name}.pids; sleep 600; true");
        let mut command = command(&cluster, ADMIN, line);
        command.envs(variables).args(["sh", "-c", &script]);
        let running = Running::start(&mut command, cluster.path(name));
        let pids =
            line_of(&cluster.path(&format!("{name}.pids"))) + &running.helper("watch-commands");
        for pid in pids.split_whitespace() {
            let environment = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
            assert!(environment.contains("ORDINARY=inherited"), "{name}");
            assert!(!environment.contains("s3cr3t"), "{name}: {environment}");
        }
    }
}

#[test]
fn the_jobs_of_dev_inherit_no_credentials() {
    let folder = TempDir::new().unwrap();
    let mut dev = fermata();
    dev.env("FERMATA_API_KEY", ADMIN)
        .env("FERMATA_BOOTSTRAP_KEY", ADMIN);
    dev.current_dir(folder.path());
    let line =
        "dev --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --data d --ready-file ready -- env";
    let _dev = Running::start(dev.args(line.split(' ')), folder.path().join("log"));
    let ready: serde_json::Value = wait_for("the ready file", || {
        serde_json::from_slice(&std::fs::read(folder.path().join("ready")).ok()?).ok()
    });
    let line = format!("{SUBMIT} --wait end --timeout 30 --output json");
    let mut submit = fermata();
    submit.env("FERMATA_URL", ready["client_url"].as_str().unwrap());
    let job = say(submit.args(line.split(' '))).ends(0, "FERMATA_JOB=");
    assert!(!job.out.contains(ADMIN), "{job:?}");
}

#[test]
fn a_syntax_error_does_not_quote_a_start_action_header() {
    let cluster = start();
    cluster.file("e.toml", "[on_start.headers]\ntoken = \"s3cr3t\n");
    run(&cluster, ADMIN, "event apply -f e.toml").ends(2, "line 2");
}
