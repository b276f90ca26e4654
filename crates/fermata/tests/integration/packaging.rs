//! What the Debian package relies on: manual pages and systemd notifications.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::harness::{Cluster, Node, capture, fermata, run, wait_for};

/// The binary, and the socket on which a service manager would listen to it.
fn supervised(directory: &Path) -> (Command, UnixDatagram) {
    let path = directory.join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_nonblocking(true).expect("a socket option");
    let mut command = fermata();
    command.env("NOTIFY_SOCKET", path);
    (command, socket)
}

fn next_state(socket: &UnixDatagram) -> String {
    let mut buffer = [0; 1024];
    let length = wait_for("a notification", || socket.recv(&mut buffer).ok());
    let message = String::from_utf8_lossy(&buffer[..length]);
    message.lines().next().expect("a state").to_owned()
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
