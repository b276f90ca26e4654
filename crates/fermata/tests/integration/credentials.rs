//! Key files, `fermata key`, and what workers and `exec` do with their keys.

use std::net::TcpListener;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{
    Cluster, Node, Outcome, Process, capture, fermata, wait_for, wait_for_exit, wait_for_line,
};

const ADMIN: &str = "s3cr3t-bootstrap-key-for-the-cli-tests";
const EXEC: &str = "exec --key k --max 1 --lease-s 9 --if-unreachable run --";
/// Queues the job until a worker is online.
const SUBMIT: &str =
    r#"job submit --limits [{"type":"job","amount":1},{"type":"queue","amount":1}]"#;

fn start() -> Cluster {
    let directory = TempDir::new().expect("a directory");
    let mut command = fermata();
    command.env("FERMATA_BOOTSTRAP_KEY", ADMIN);
    let node = Node::start_from(command, directory.path(), 1, &["--bootstrap"]);
    Cluster { directory, node }
}

fn command(cluster: &Cluster, key: &str, line: &str) -> Command {
    let mut command = cluster.client();
    command.current_dir(cluster.directory.path());
    command.env("FERMATA_API_KEY", key).args(line.split(' '));
    command
}

fn run(cluster: &Cluster, key: &str, line: &str) -> Outcome {
    let outcome = capture(&mut command(cluster, key, line));
    assert!(!format!("{outcome:?}").contains("s3cr3t"), "{outcome:?}");
    outcome
}

fn create(cluster: &Cluster, arguments: &str) -> String {
    let created = run(cluster, ADMIN, &format!("key create {arguments}"));
    created
        .assert_exit(0, "only once")
        .stdout
        .trim_end()
        .to_owned()
}

#[test]
fn isolated_sets_restrictions_that_options_replace() {
    let cluster = start();
    for (arguments, code, expected) in [
        (
            "a --quota q",
            0,
            "read=own targets=[] tenants=[a] priority_max=0 unfinished_max=1000 backoff_max_s=60",
        ),
        (
            "b --event e --owner o --no-tenants --priority-max -5",
            0,
            "targets=[o] tenants=[] priority_max=-5",
        ),
        (
            "c --role worker --read all --backoff-max 0",
            0,
            "Restrictions: groups=[c] backoff_max_s=0",
        ),
        ("d --role viewer --quota q", 0, "Restrictions: read=own\n"),
        ("e", 2, "needs --quota or --event"),
        ("e --role admin", 2, "cannot be --isolated"),
    ] {
        run(
            &cluster,
            ADMIN,
            &format!("key create {arguments} --isolated"),
        )
        .assert_exit(code, expected);
    }
    run(&cluster, ADMIN, "key list").assert_exit(0, "groups=[c]");
}

#[test]
fn isolated_warns_of_a_budget_without_a_tenant_rate() {
    let cluster = start();
    run(
        &cluster,
        ADMIN,
        "quota set q --rate 5/1m --rate tokens=1000/month",
    )
    .assert_exit(0, "q");
    run(&cluster, ADMIN, "key create a --quota q --isolated")
        .assert_exit(0, "can use up the rate tokens/month");
    run(
        &cluster,
        ADMIN,
        "quota set q --tenant-rate tokens=100/month",
    )
    .assert_exit(0, "q");
    let created = run(&cluster, ADMIN, "key create b --quota q --isolated").assert_exit(0, "");
    assert!(!created.stderr.contains("warning"), "{created:?}");
}

#[test]
fn isolated_warns_of_a_key_that_cannot_work() {
    let cluster = start();
    run(&cluster, ADMIN, "quota set q --max 1").assert_exit(0, "q");
    cluster.file("e.json", r#"{"id": "e", "targets": ["ours"]}"#);
    run(&cluster, ADMIN, "apply -f e.json").assert_exit(0, "");
    let create = |arguments: &str| {
        run(
            &cluster,
            ADMIN,
            &format!("key create {arguments} --isolated"),
        )
    };
    create("theirs --quota typo --event gone --event e")
        .assert_exit(0, r#"warning: quota "typo" not found"#)
        .assert_exit(0, r#"warning: event "gone" not found"#)
        .assert_exit(0, r#"warning: event "e" has the targets ["ours"]"#);
    let fitting = create("ours --quota q --event e").assert_exit(0, "only once");
    assert!(!fitting.stderr.contains("warning"), "{fitting:?}");
}

#[test]
fn read_commands_work_with_an_isolated_key() {
    let cluster = start();
    for quota in ["ours", "theirs"] {
        run(&cluster, ADMIN, &format!("quota set {quota} --rate 9/1h")).assert_exit(0, quota);
    }
    let key = create(&cluster, "team --quota ours --isolated");
    for command in [
        "quota take ours",
        "quota list",
        "quota show ours",
        "pool list",
        "pool show cap:ours",
        "usage ours",
        "export",
    ] {
        let outcome = run(&cluster, &key, command).assert_exit(0, "ours");
        assert!(!outcome.stdout.contains("theirs"), "{command}");
    }
    run(&cluster, &key, "stats").assert_exit(4, "covers all owners");
}

#[test]
fn keys_are_created_listed_and_revoked() {
    let cluster = start();
    run(&cluster, "", "job list").assert_exit(4, "FERMATA_API_KEY");
    let key = create(&cluster, "app --role submitter --event sync --for 1d");
    run(&cluster, ADMIN, "key create app --role viewer").assert_exit(4, "id_conflict");
    run(&cluster, ADMIN, "key create x --role root").assert_exit(2, "viewer, submitter");
    let list = run(&cluster, ADMIN, "key list").assert_exit(0, "event:sync");
    assert!(!list.stdout.contains(&key));
    run(&cluster, &key, "job list").assert_exit(0, "");
    run(&cluster, &key, "pool reset --all").assert_exit(4, "permission denied");
    run(&cluster, &key, "key list --output json").assert_exit(4, r#""reason":"forbidden""#);
    run(&cluster, &key, &format!("{EXEC} true")).assert_exit(125, "permission denied");
    run(&cluster, &key, "worker --server w -- true").assert_exit(4, "permission denied");
    for mistake in ["key revoke", "job list --api-key-file"] {
        let outcome = run(&cluster, ADMIN, &format!("{mistake} {key}")).assert_exit(2, "but got");
        assert!(!outcome.stderr.contains(&key));
    }
    run(&cluster, ADMIN, "key revoke app").assert_exit(0, "app revoked");
    run(&cluster, ADMIN, "key revoke app")
        .assert_exit(3, "error: Not found")
        .assert_exit(3, "app");
    run(&cluster, &key, "job list").assert_exit(4, "authentication failed");
}

#[test]
fn revocation_reports_the_remaining_work() {
    let cluster = start();
    let key = create(&cluster, "a --role submitter --limits --owner team");
    create(&cluster, "b --role viewer --owner team");
    run(&cluster, &key, &format!("{SUBMIT} --id left")).assert_exit(0, "");
    run(&cluster, ADMIN, SUBMIT).assert_exit(0, "");
    run(&cluster, ADMIN, "key revoke a")
        .assert_exit(0, "can still use: b")
        .assert_exit(0, "1 queued");
    let expected = serde_json::json!({"revoked": "b", "owner": "team", "valid_keys": [],
                                      "unfinished": {"queued": 1}, "truncated": false});
    assert_eq!(
        run(&cluster, ADMIN, "key revoke b --output json").json(),
        expected
    );
    run(&cluster, ADMIN, "job list --owner team").assert_exit(0, "left");
}

#[test]
fn forced_cancellation_does_not_wait_for_the_command() {
    let cluster = start();
    let mut worker = command(&cluster, ADMIN, "worker --server w -- sh -c");
    worker.arg("echo $$ > pid; trap '' TERM; while :; do sleep 0.1; done");
    let _worker = Process::start(&mut worker, cluster.path("worker.log"));
    run(&cluster, ADMIN, &format!("{SUBMIT} --id j")).assert_exit(0, "");
    let pid = wait_for_line(&cluster.path("pid"));
    run(&cluster, ADMIN, "job cancel --force --pool cap:k").assert_exit(2, "--force");
    let job = run(&cluster, ADMIN, "job cancel --force j --output json").json();
    assert_eq!(job["reason"], "cancelled");
    wait_for_exit(&pid);
}

#[test]
fn key_files_are_trimmed_checked_and_preferred() {
    let cluster = start();
    let list = || run(&cluster, "wrong", "job list --api-key-file key");
    list().assert_exit(2, "cannot read key");
    for (before, after) in [("", ""), ("", "\n"), ("\u{feff}", "\r\n")] {
        cluster.file("key", &format!("{before}{ADMIN}{after}"));
        list().assert_exit(0, "");
    }
    for text in ["", "\n", "s3cr3t\ns3cr3t", &ADMIN.repeat(100)] {
        cluster.file("key", text);
        list().assert_exit(2, "invalid key file");
    }
    run(&cluster, "s3cr3t x", "job list").assert_exit(2, "invalid FERMATA_API_KEY");
}

#[test]
fn command_in_a_job_is_told_why_it_has_no_key() {
    let cluster = start();
    for variable in ["FERMATA_JOB", "FERMATA_PERMIT"] {
        capture(cluster.client().env(variable, "j").args(["job", "list"]))
            .assert_exit(4, "do not pass on their key");
    }
}

#[test]
fn key_creation_without_a_response_says_how_to_start_over() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let mut command = fermata();
    command
        .env("FERMATA_URL", url)
        .env("FERMATA_DEADLINE_S", "1");
    capture(command.args(["key", "create", "app", "--role", "viewer"]))
        .assert_exit(6, "fermata key revoke app");
}

#[test]
fn worker_of_an_event_registers_under_the_name_in_its_key() {
    let cluster = start();
    run(&cluster, ADMIN, "event set e").assert_exit(0, "created");
    let key = create(&cluster, "w --role worker --server bound");
    let mut worker = command(&cluster, &key, "worker --event e -- true");
    let _worker = Process::start(&mut worker, cluster.path("worker.log"));
    run(&cluster, ADMIN, "job submit e --id j --wait end").assert_exit(0, "code 0");
    let job = run(&cluster, ADMIN, "job show j --output json").json();
    assert_eq!(job["server"], "bound");
    run(&cluster, &key, "pause e").assert_exit(4, "permission denied");
}

#[test]
fn help_shows_no_key() {
    for name in ["serve", "dev", "worker", "exec", "job", "key", "backup"] {
        let keys = ["FERMATA_API_KEY", "FERMATA_BOOTSTRAP_KEY"].map(|name| (name, ADMIN));
        let outcome = capture(fermata().envs(keys).args([name, "--help"])).assert_exit(0, "Usage");
        assert!(!outcome.stdout.contains(ADMIN), "{name}");
    }
}

#[test]
fn revocation_stops_a_worker_and_its_job() {
    let cluster = start();
    let key = create(&cluster, "w --role worker --server w");
    let mut worker = command(&cluster, &key, "worker --server w -- sh -c");
    worker.arg("echo $$ > pid; exec sleep 600");
    let mut worker = Process::start(&mut worker, cluster.path("worker.log"));
    run(&cluster, ADMIN, SUBMIT).assert_exit(0, "");
    let pid = wait_for_line(&cluster.path("pid"));
    run(&cluster, ADMIN, "key revoke w").assert_exit(0, "");
    worker.assert_exit(4);
    worker.wait_for_log("authentication failed");
    wait_for_exit(&pid);
}

#[test]
fn revocation_stops_held_and_waiting_permits() {
    let cluster = start();
    let key = create(&cluster, "cron --role submitter --limits --capacity-key k");
    let exec = |log, script| {
        let mut exec = command(&cluster, &key, EXEC);
        Process::start(exec.args(["sh", "-c", script]), cluster.path(log))
    };
    let script = "trap 'echo > terminated; exit' TERM; echo > started; sleep 600 & wait";
    let mut holder = exec("holder.log", script);
    wait_for_line(&cluster.path("started"));
    let mut waiter = exec("waiter.log", "echo > ran");
    wait_for("a queued job", || {
        run(&cluster, ADMIN, "job list")
            .stdout
            .contains("queued")
            .then_some(())
    });
    run(&cluster, ADMIN, "key revoke cron").assert_exit(0, "");
    waiter.assert_exit(125);
    waiter.wait_for_log("authentication failed");
    holder.assert_exit(76);
    holder.wait_for_log("authentication failed");
    assert!(cluster.path("terminated").exists());
    assert!(!cluster.path("ran").exists());
}

#[test]
fn replaced_key_files_keep_jobs_permits_and_watches_alive() {
    let cluster = start();
    let issue = |suffix: &str| {
        for (owner, role) in [("w", "worker --server w"), ("c", "submitter --limits")] {
            let key = create(
                &cluster,
                &format!("{owner}{suffix} --owner {owner} --role {role}"),
            );
            cluster.file(&format!("{owner}.key"), &key);
        }
    };
    let spawn = |name: &str, file: &str, line: &str| {
        let mut command = command(&cluster, "", line);
        command.env("FERMATA_API_KEY_FILE", file);
        if line.ends_with("--") {
            let script = format!("echo >> {name}; until [ -e end ]; do sleep 0.05; done");
            command.args(["sh", "-c", &script]);
        }
        Process::start(&mut command, cluster.path(&format!("{name}.log")))
    };
    issue("1");
    let worker = spawn("job", "w.key", "worker --server w --");
    run(&cluster, ADMIN, &format!("{SUBMIT} --id j")).assert_exit(0, "");
    wait_for_line(&cluster.path("job"));
    let mut watch = spawn("watch", "c.key", "job watch j");
    let mut holder = spawn("holder", "c.key", EXEC);
    wait_for_line(&cluster.path("holder"));
    let mut waiter = spawn("waiter", "c.key", EXEC);
    wait_for("a queued job", || {
        let jobs = run(&cluster, ADMIN, "job list");
        jobs.stdout.contains("queued").then_some(())
    });

    issue("2");
    for key in ["w1", "c1"] {
        run(&cluster, ADMIN, &format!("key revoke {key}")).assert_exit(0, "");
    }
    worker.wait_for_log("reloaded the API key");
    cluster.file("end", "");
    for process in [&mut watch, &mut holder, &mut waiter] {
        process.assert_exit(0);
    }
    let job = run(&cluster, ADMIN, "job show j --output json").json();
    assert_eq!(job["state"], "complete");
    assert_eq!(job["code"], 0);
    for name in ["job", "holder", "waiter"] {
        assert_eq!(wait_for_line(&cluster.path(name)), "\n", "{name} ran once");
    }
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
    run(&cluster, ADMIN, SUBMIT).assert_exit(0, "");
    for (name, line) in [("exec", EXEC), ("worker", "worker --server w --")] {
        let script = format!("echo $$ $PPID > {name}.pids; sleep 600; true");
        let mut command = command(&cluster, ADMIN, line);
        command.envs(variables).args(["sh", "-c", &script]);
        let process = Process::start(&mut command, cluster.path(name));
        let pids = wait_for_line(&cluster.path(&format!("{name}.pids")))
            + &process.oldest_child("watch-commands");
        for pid in pids.split_whitespace() {
            let environment = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
            assert!(environment.contains("ORDINARY=inherited"), "{name}");
            assert!(!environment.contains("s3cr3t"), "{name}: {environment}");
        }
    }
}

#[test]
fn dev_jobs_inherit_no_credentials() {
    let directory = TempDir::new().unwrap();
    let mut dev = fermata();
    dev.env("FERMATA_API_KEY", ADMIN)
        .env("FERMATA_BOOTSTRAP_KEY", ADMIN);
    dev.current_dir(directory.path());
    let line =
        "dev --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0 --data d --ready-file ready -- env";
    let _dev = Process::start(dev.args(line.split(' ')), directory.path().join("log"));
    let ready: serde_json::Value = wait_for("the ready file", || {
        serde_json::from_slice(&std::fs::read(directory.path().join("ready")).ok()?).ok()
    });
    let line = format!("{SUBMIT} --wait end --timeout 30 --output json");
    let mut submit = fermata();
    submit.env("FERMATA_URL", ready["client_url"].as_str().unwrap());
    let job = capture(submit.args(line.split(' '))).assert_exit(0, "FERMATA_JOB=");
    assert!(!job.stdout.contains(ADMIN), "{job:?}");
}

#[test]
fn a_syntax_error_does_not_quote_a_start_action_header() {
    let cluster = start();
    cluster.file("e.toml", "[on_start.headers]\ntoken = \"s3cr3t\n");
    run(&cluster, ADMIN, "event apply -f e.toml").assert_exit(2, "line 2");
}
