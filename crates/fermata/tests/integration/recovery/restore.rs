//! Backups restore the whole state, and a failed or interrupted command loses nothing.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::Nodes;
use crate::harness::{Cluster, capture, run, wait_for};

/// Creates one of everything, and returns a viewer's key.
fn populate(nodes: &Nodes) -> String {
    let limits = json!([
        {"type": "job", "amount": 1, "rate": 5, "window": 86400, "style": "sliding"},
        {"type": "queue", "amount": 10000},
    ]);
    let events = ["queued", "load"].map(|id| json!({"id": id, "limits": limits}));
    let file = nodes.path("events.json");
    fs::write(&file, json!(events).to_string()).expect("a file");
    nodes
        .run(0, &["event", "apply", "-f", &file])
        .assert_exit(0, "");
    for command in [
        "exec --key rated --rate 5/1h --style sliding -- true",
        "override set event:queued --amount 0",
        "job submit queued --id b --count 5",
        "job submit queued --id c --count 5 --priority 9",
        "job submit queued --id a --count 5",
    ] {
        capture(nodes.client(0).args(command.split(' '))).assert_exit(0, "");
    }
    let key = nodes.json(0, &["key", "create", "reader", "--role", "viewer"]);
    key["secret"].as_str().expect("a secret").to_owned()
}

fn state(nodes: &Nodes) -> [Value; 5] {
    let queue = "job list --pool event:queued --state queued";
    [
        "event list",
        queue,
        "pool windows",
        "override list",
        "key list",
    ]
    .map(|command| {
        let mut page = nodes.json(0, &command.split(' ').collect::<Vec<_>>());
        let first = page["items"][0].as_object_mut().expect(command);
        // The window's fields depend on the time of the request, and the event's on the load.
        let varying = ["expires_in_ms", "next_at", "queued", "condition"];
        first.retain(|name, _| !varying.contains(&name.as_str()));
        page
    })
}

#[test]
fn a_backup_under_load_restores_the_state_and_fencing_tokens_keep_rising() {
    let mut nodes = Nodes::new();
    let old = nodes.start_all();
    let viewer = populate(&nodes);
    let expected = state(&nodes);
    let [leader, follower, _] = nodes.roles(&old);
    let file = nodes.path("backup");
    let as_viewer = |nodes: &Nodes, args: &[&str]| {
        capture(nodes.client(0).env("FERMATA_API_KEY", &viewer).args(args))
    };
    assert_eq!(nodes.get(follower, "/v1/backup"), "401");
    as_viewer(&nodes, &["backup", &file]).assert_exit(4, "admin");

    let (submitted, mut backup) = (AtomicUsize::new(0), nodes.client(follower));
    let acknowledged = std::thread::scope(|scope| {
        let saving = scope.spawn(|| {
            let before = wait_for("load", || {
                Some(submitted.load(Ordering::SeqCst)).filter(|it| *it >= 3)
            });
            capture(backup.args(["backup", &file])).assert_exit(0, "Saved");
            before
        });
        for batch in (1..).take_while(|_| !saving.is_finished()) {
            let id = format!("load-{batch}");
            nodes
                .run(
                    leader,
                    &["job", "submit", "load", "--id", &id, "--count", "10"],
                )
                .assert_exit(0, "");
            submitted.store(batch, Ordering::SeqCst);
        }
        saving.join().expect("a backup")
    });
    let mode = fs::metadata(&file).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let (mut token, mut cluster) = (nodes.fencing_token(0, "later"), old["cluster_id"].clone());
    for target in [1, 0] {
        nodes.wipe(0);
        nodes.wipe(1);
        wait_for("the loss of the quorum", || {
            let status = nodes.status(2);
            let follows = status["leader"].is_u64() && status["leader"] != status["node"];
            (!follows && nodes.get(2, "/readyz") == "503").then_some(())
        });
        run(&["restore", &file, "--data", &nodes.data(target)]).assert_exit(0, "is now node 1");
        // A forgotten member of the old cluster keeps the new one waiting.
        nodes.start(target).wait_for_log("has data of cluster");
        nodes.wipe(2);
        let new = nodes.start_all();
        assert_ne!(new["cluster_id"], cluster);
        assert_eq!(state(&nodes), expected);
        as_viewer(&nodes, &["job", "show", &format!("load-{acknowledged}-10")])
            .assert_exit(0, "queued");
        nodes
            .run(0, &["job", "show", "later"])
            .assert_exit(3, "unknown_job");
        let next = nodes.fencing_token(0, "later");
        assert!(token < next && next < 1 << 53, "{token}, then {next}");
        (token, cluster) = (next, new["cluster_id"].clone());
    }
}

/// A cluster with one override, its backup, and a path to restore to.
pub(super) fn backed_up() -> (Cluster, String, String) {
    let cluster = Cluster::start();
    cluster
        .run(&["override", "set", "cap:a", "--amount", "0"])
        .assert_exit(0, "");
    let [file, data] = ["backup", "data"].map(|name| cluster.path(name).display().to_string());
    cluster.run(&["backup", &file]).assert_exit(0, "Saved");
    (cluster, file, data)
}

fn contents(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .flat_map(|it| contents(&it.path()))
            .collect(),
        Err(_) => BTreeMap::from([(path.to_owned(), fs::read(path).expect("a file"))]),
    }
}

#[test]
fn bad_input_changes_nothing() {
    let (cluster, file, data) = backed_up();
    let good = fs::read(&file).expect("a backup");
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    let bad = cluster.file("bad", "");
    for (bytes, message) in [
        (&good[..good.len() - 1], "truncated to"),
        (&good[..30], "truncated header"),
        (&[], "is not a fermata backup"),
        (&flipped, "checksum mismatch"),
        (&good.repeat(2), "after its end"),
    ] {
        fs::write(&bad, bytes).expect("a file");
        run(&["restore", &bad, "--data", &data]).assert_exit(2, message);
    }
    let recover = ["recover", &data, "--accept-data-loss"];
    run(&recover).assert_exit(2, "no node data");
    let directory = Path::new(&data);
    assert!(!directory.exists());

    fs::create_dir_all(directory.join("lost+found")).expect("a directory");
    run(&["restore", &file, "--data", &data]).assert_exit(0, "is now node 1");
    let log = contents(directory)
        .into_keys()
        .find(|it| it.extension() == Some("wal".as_ref()));
    fs::write(log.expect("a log"), "damaged").expect("a file");
    fs::write(directory.join("log/IDENTITY"), "damaged").expect("a file");
    let before = contents(directory);
    run(&["restore", &file, "--data", &data]).assert_exit(2, "expected an empty directory");
    run(&recover).assert_exit(1, "is corrupt");
    cluster
        .run(&["backup", &data])
        .assert_exit(2, "expected a regular file");
    assert!(contents(directory) == before);
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "recreates what a crash leaves behind"
)]
fn an_interrupted_command_blocks_the_node_and_can_be_repeated() {
    let (_cluster, file, data) = backed_up();
    let restore = ["restore", &file, "--data", &data];
    let recover = ["recover", &data, "--accept-data-loss"];
    let digest = || {
        run(&["inspect", &data, "--output", "json"])
            .assert_exit(0, "")
            .json()["state"]["digest"]
            .take()
    };
    run(&restore).assert_exit(0, "");
    let mode = fs::metadata(&data)
        .expect("a directory")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o700);
    let expected = digest();
    for (command, staging) in [
        (&restore[..], "restore.partial"),
        (&recover, "recover.ready"),
    ] {
        for unmoved in [&["state", "log"][..], &["log"], &[]] {
            let staging = Path::new(&data).join(staging);
            fs::create_dir(&staging).expect("a directory");
            for name in unmoved {
                fs::rename(Path::new(&data).join(name), staging.join(name)).expect("a rename");
            }
            run(&[
                "serve",
                "--data",
                &data,
                "--listen",
                "127.0.0.1:0",
                "--peer-listen",
                "127.0.0.1:0",
            ])
            .assert_exit(2, "has not finished");
            run(command).assert_exit(0, "is now node 1");
            assert_eq!(digest(), expected);
        }
    }
}
