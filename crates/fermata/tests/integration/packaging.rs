//! What the Debian package relies on: manual pages and systemd notifications.

use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::harness::{Cluster, Node, Process, capture, fermata, run, wait_for, words};

/// The binary, and the socket on which a service manager would listen to it.
fn supervised(directory: &Path) -> (Command, UnixDatagram) {
    let path = directory.join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_nonblocking(true).expect("a socket option");
    let mut command = fermata();
    command.env("NOTIFY_SOCKET", path);
    (command, socket)
}

/// Skips notifications that only change the status text.
fn next_state(socket: &UnixDatagram) -> String {
    let mut buffer = [0; 1024];
    wait_for("a notification", || {
        let length = socket.recv(&mut buffer).ok()?;
        let message = String::from_utf8_lossy(&buffer[..length]);
        let state = message.lines().find(|line| !line.starts_with("STATUS="));
        state.map(str::to_owned)
    })
}

#[test]
fn node_reports_readiness_and_shutdown() {
    let directory = TempDir::new().expect("a directory");
    let (command, socket) = supervised(directory.path());
    let mut node = Node::start_from(command, directory.path(), 1, &["--bootstrap"]);
    assert_eq!(next_state(&socket), "READY=1");
    node.process.signal(Signal::TERM);
    assert_eq!(next_state(&socket), "STOPPING=1");
    node.process.assert_exit(0);
}

#[test]
fn worker_reports_readiness_and_hides_the_socket_from_jobs() {
    let cluster = Cluster::start();
    let (command, socket) = supervised(cluster.directory.path());
    let script = ["sh", "-c", "echo socket=${NOTIFY_SOCKET-unset}"];
    let mut worker = cluster.worker_from(command, "w1", &[], &script);
    assert_eq!(next_state(&socket), "READY=1");
    cluster.json(&["job", "submit", "--id", "j", "--wait", "end"]);
    cluster
        .run(&["job", "show", "j"])
        .assert_exit(0, "socket=unset");
    worker.signal(Signal::TERM);
    assert_eq!(next_state(&socket), "STOPPING=1");
    worker.assert_exit(0);
}

#[test]
fn boot_does_not_wait_for_a_quorum() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let absent = silent.local_addr().expect("an address");
    let serve = "serve --data d --listen 127.0.0.1:0 --peer-listen 127.0.0.1:0";
    let started = [
        format!("{serve} --join {absent}"),
        format!("worker --server w --url http://{absent} --deadline-s 60 -- true"),
    ]
    .map(|line| {
        let directory = TempDir::new().expect("a directory");
        let (mut command, socket) = supervised(directory.path());
        command.current_dir(&directory).args(words(&line));
        let process = Process::start(&mut command, directory.path().join("log"));
        (process, socket, directory)
    });
    for (mut process, socket, _directory) in started {
        assert_eq!(next_state(&socket), "READY=1");
        process.signal(Signal::TERM);
        process.assert_exit(0);
    }
}

#[test]
fn node_without_tls_survives_sighup() {
    let mut cluster = Cluster::start();
    cluster.node.process.signal(Signal::HUP);
    cluster.node.process.wait_for_log("nothing to reload");
    cluster.run_line("cluster health").assert_exit(0, "healthy");
    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(0);
}

#[test]
fn node_serves_if_the_socket_is_closed() {
    let directory = TempDir::new().expect("a directory");
    let (command, socket) = supervised(directory.path());
    drop(socket);
    let node = Node::start_from(command, directory.path(), 1, &["--bootstrap"]);
    node.process.wait_for_log("NOTIFY_SOCKET");
    run(&["job", "list", "--url", &node.url]).assert_exit(0, "");
}

#[test]
fn manual_pages_cover_nested_commands() {
    let directory = TempDir::new().expect("a directory");
    let pages = directory.path().join("man/man1");
    capture(fermata().arg("man").arg(&pages)).assert_exit(0, "");
    let page = |name| std::fs::read_to_string(pages.join(name)).expect("a page");
    assert!(page("fermata.1").contains(".nf\nExit codes:"));
    assert!(page("fermata-job-submit.1").contains("FERMATA_URL"));
    assert!(!pages.join("fermata-help.1").exists());
    capture(fermata().arg("man").arg(pages.join("fermata.1"))).assert_exit(1, "cannot write");
}
