//! Startup errors give a clear message and exit code 1 or 2, and change nothing.

use std::path::Path;

use fermata_e2e::{Cluster, DEADLINE, Exit, Process, read_files};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::process::Command;

/// Runs a command that must fail.
async fn run_failing(cluster: &Cluster, name: &str, command: Command) -> Exit {
    let exit = Process::start(name, command, cluster.directory());
    let exit = exit.wait_for_exit(DEADLINE).await;
    let code = exit.status.code();
    assert!(matches!(code, Some(1 | 2)), "{code:?}: {}", exit.output);
    exit
}

/// With another node's log, a node would vote in its name.
#[tokio::test]
async fn directory_of_another_node_is_rejected() {
    let mut cluster = Cluster::with_nodes(2).await;
    cluster.stop(2).await;
    let theirs = read_files(&cluster.node(2).data);

    let command = serve(&cluster, 1, &cluster.node(2).data, &[]);
    let exit = run_failing(&cluster, "stranger", command).await;

    let file = cluster.node(2).data.join("log/IDENTITY");
    let file = file.display().to_string();
    assert!(exit.output.contains(&file), "{}", exit.output);
    assert!(exit.output.contains("node 2, not 1"), "{}", exit.output);
    assert_eq!(read_files(&cluster.node(2).data), theirs);
    cluster.start_node(2).await;
    cluster.leader().await;
}

/// A `serve` command with the given data directory and new ports.
fn serve(cluster: &Cluster, id: u64, data: &Path, origin: &[&str]) -> Command {
    let address = cluster.node(1).client.ip();
    let mut command = cluster.node(1).host.command();
    command.args(["serve", "--id", &id.to_string()]);
    command.arg("--data").arg(data);
    command.args(["--listen", &format!("{address}:0")]);
    command.args(["--peer-listen", &format!("{address}:0")]);
    command.args(origin);
    command
}

#[tokio::test]
async fn directory_of_another_cluster_is_rejected() {
    let mut other = Cluster::with_nodes(1).await;
    other.define_event("theirs", json!({})).await;
    other.stop(1).await;
    let theirs = read_files(&other.node(1).data);

    let cluster = Cluster::with_nodes(1).await;
    let peer = cluster.node(1).peer.to_string();
    let data = &other.node(1).data;
    // With the directory's own node id, and with a new one.
    for id in [1, 2] {
        let command = serve(&cluster, id, data, &["--join", &peer]);
        let exit = run_failing(&cluster, &format!("stranger-{id}"), command).await;
        let directory = data.display().to_string();
        assert!(exit.output.contains(&directory), "{}", exit.output);
        assert_eq!(read_files(data), theirs, "the directory was changed");
    }

    let view = cluster.view(1).await.expect("the node still responds");
    assert_eq!(view.nodes.len(), 1, "a node was added: {view:?}");
    other.start_node(1).await;
    let event = other.client().get_event("theirs").await;
    event.expect("the other cluster's data is intact");
}

#[tokio::test]
async fn directory_in_use_is_rejected() {
    let cluster = Cluster::with_nodes(1).await;
    cluster.define_event("mine", json!({})).await;
    let data = &cluster.node(1).data;

    let exit = run_failing(&cluster, "second", serve(&cluster, 1, data, &[])).await;

    assert!(
        exit.output.contains(&data.display().to_string()),
        "{}",
        exit.output
    );
    let event = cluster.client().get_event("mine").await;
    event.expect("the first node still responds");
    cluster.define_event("mine-too", json!({})).await;
}

#[tokio::test]
async fn port_in_use_is_reported_and_nothing_is_written() {
    let cluster = Cluster::with_nodes(1).await;
    let address = cluster.node(1).client.ip();
    let taken = TcpListener::bind((address, 0)).await.expect("a port");
    let taken = taken.local_addr().expect("an address").to_string();
    for flag in ["--listen", "--peer-listen"] {
        let data = cluster.directory().join(format!("new{flag}"));
        let mut command = cluster.node(1).host.command();
        command.args(["serve", "--id", "1", "--bootstrap"]);
        command.arg("--data").arg(&data);
        for other in ["--listen", "--peer-listen"] {
            let own = format!("{address}:0");
            command.args([other, if other == flag { &taken } else { &own }]);
        }
        let exit = run_failing(&cluster, &format!("taken{flag}"), command).await;
        assert!(exit.output.contains(&taken), "{}", exit.output);
        let is_empty = !data.exists() || read_files(&data).is_empty();
        assert!(is_empty, "{flag}: {:?}", read_files(&data).keys());
    }
}

#[tokio::test]
async fn errors_name_the_invalid_flag() {
    let cluster = Cluster::with_nodes(1).await;
    let data = cluster.directory().join("new");
    let cases: [(&[&str], &str); 6] = [
        (&["--listen", "nowhere"], "--listen"),
        (&["--listen", "192.0.2.1:0"], "--insecure"),
        (&["--time-zone", "Mars/Olympus"], "--time-zone"),
        (&["--join", "127.0.0.1:1", "--bootstrap"], "--bootstrap"),
        (&["--id", "0"], "--id"),
        (&["--advertise", "gopher://x"], "--advertise"),
    ];
    for (number, (flags, named)) in cases.into_iter().enumerate() {
        let mut command = cluster.node(1).host.command();
        command.arg("serve").arg("--data").arg(&data);
        if !flags.contains(&"--id") {
            command.args(["--id", "1"]);
        }
        command.args(flags);
        let exit = run_failing(&cluster, &format!("flags-{number}"), command).await;
        assert_eq!(exit.status.code(), Some(2), "{flags:?}: {}", exit.output);
        assert!(exit.output.contains(named), "{flags:?}: {}", exit.output);
        assert!(!data.exists(), "{flags:?} created a directory");
    }
}
