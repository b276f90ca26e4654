//! `job logs`, `job watch` and `report --progress`, with real workers.

use std::fs;

use rustix::process::Signal;

use crate::harness::{Cluster, Process, fermata, fermata_after, ok, wait_for, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");
/// Lets a script wait until the test has created a file.
const AWAIT: &str = "await() { until [ -e $1 ]; do sleep 0.05; done; }";

/// A worker whose script runs in the cluster's directory, and finds the binary in `$0`.
fn worker(cluster: &Cluster, options: &[&str], script: &str) -> Process {
    let mut command = fermata();
    command.current_dir(cluster.directory.path());
    let script = format!("{AWAIT}\n{script}");
    cluster.worker_from(command, "w", options, &["sh", "-c", &script, FERMATA])
}

/// A command in the background, and a function that reads its stdout so far.
fn start(cluster: &Cluster, url: &str, line: &str) -> (Process, impl Fn() -> String + use<>) {
    let path = cluster.path("stdout");
    let mut command = fermata_after(&format!("exec >{}", path.display()));
    command.env("FERMATA_URL", url).args(words(line));
    let read = move || fs::read_to_string(&path).unwrap_or_default();
    (Process::start(&mut command, cluster.path("stderr")), read)
}

fn wait_for_text(read: impl Fn() -> String, text: &str) {
    wait_for(text, || read().contains(text).then_some(()));
}

fn lines(numbers: std::ops::RangeInclusive<u32>) -> String {
    String::from_iter(numbers.map(|number| format!("{number}\n")))
}

#[test]
fn follower_sees_each_line_once_through_a_failover() {
    let cluster = Cluster::start();
    let others = cluster.add_voters();
    let status = || cluster.json(&["cluster", "status"]);
    let nodes = [&cluster.node, &others[0], &others[1]];
    let urls = nodes.map(|node| node.url.as_str()).join(",");
    let script = "seq 2000; await killed; seq 2001 4000; await read; seq 4001 6000";
    let _worker = worker(&cluster, &["--url", &urls], script);
    ok(&cluster, "job submit --target w --id j", "");
    let leader = wait_for("a leader", || {
        usize::try_from(status()["leader"].as_u64()?).ok()
    });

    let (mut logs, read) = start(&cluster, &nodes[leader % 3].url, "job logs -f j");
    wait_for_text(&read, "\n2000\n");
    nodes[leader - 1].process.signal_now(Signal::KILL);
    cluster.file("killed", "");
    wait_for_text(&read, "\n4000\n");
    cluster.file("read", "");
    logs.assert_exit(0);
    assert_eq!(read(), lines(1..=6000));
}

#[test]
fn follower_sees_a_retry_and_the_last_lines_of_a_cancelled_job() {
    let cluster = Cluster::start();
    let script = r#"[ $FERMATA_ATTEMPT = 1 ] && { printf 'first \033[31mtry'; await read; exit 1; }
        trap 'echo cleaning up; exit 0' TERM; echo second; await never 2>/dev/null"#;
    let _worker = worker(&cluster, &[], script);
    let retry = r#"[{"type":"retry","amount":1,"duration":0}]"#;
    ok(
        &cluster,
        &format!("job submit --target w --id j --limits {retry}"),
        "",
    );

    let (mut logs, read) = start(&cluster, &cluster.node.url, "job logs -f j");
    wait_for_text(&read, "first try");
    assert_eq!(
        ok(&cluster, "job logs j", "has not finished").stdout,
        "first try\n"
    );
    assert_eq!(cluster.json(&["job", "logs", "j"])["output"], "first try");
    cluster
        .run_line("job logs -f j --timeout 1")
        .assert_exit(7, "first try");
    cluster.file("read", "");
    wait_for_text(&read, "second\n");
    assert_eq!(
        ok(&cluster, "job logs j", "").stdout,
        "[attempt 2]\nsecond\n"
    );
    ok(&cluster, "job cancel j", "");
    logs.assert_exit(0);
    assert_eq!(
        read().trim_end(),
        "first try\n[attempt 2]\nsecond\ncleaning up"
    );
}

#[test]
fn flood_is_marked_as_a_gap_and_its_end_arrives() {
    let cluster = Cluster::start();
    let _worker = worker(&cluster, &[], "echo begun; await read; seq 1000000; exit 3");
    ok(&cluster, "job submit --target w --id j", "");
    let (mut logs, read) = start(&cluster, &cluster.node.url, "job logs -f j");
    wait_for_text(&read, "begun\n");
    cluster.file("read", "");
    logs.assert_exit(0);
    let output = read();
    let (_, end) = output.rsplit_once("[some output is missing]\n").unwrap();
    let first = end.lines().next().unwrap().parse().unwrap();
    assert_eq!(end, lines(first..=1_000_000));

    let stored = ok(&cluster, "job logs j", "[earlier output was cut]\n").stdout;
    assert_eq!(stored.len(), 16 * 1024 + 1);
    assert!(stored.ends_with("\n1000000\n"));
}

#[test]
fn run_shows_each_step_under_its_name() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "
events:
  - id: nightly
    type: workflow
    run: cluster
    nodes:
      - {id: fetch, event: a}
      - {id: report, event: b, after: [fetch]}
  - {id: a}
  - {id: b}",
    );
    let _worker = worker(
        &cluster,
        &[],
        "echo began $FERMATA_EVENT; await read; echo done",
    );
    ok(&cluster, "job submit nightly --id n", "");
    let (mut logs, read) = start(&cluster, &cluster.node.url, "job logs -f n");
    wait_for_text(&read, "began a\n");
    cluster.file("read", "");
    logs.assert_exit(0);
    let expected = "==> fetch <==\nbegan a\ndone\n==> report <==\nbegan b\ndone\n";
    assert_eq!(read(), expected);
    assert_eq!(ok(&cluster, "job logs n", "").stdout, expected);
}

#[test]
fn progress_shows_as_a_bar_while_the_command_runs() {
    let cluster = Cluster::start();
    let script =
        r#""$0" report --progress 90/180; await read; "$0" report --progress 1/1; await end"#;
    let _worker = worker(&cluster, &[], script);
    ok(&cluster, "job submit --target w --id j", "");
    let (mut watch, read) = start(&cluster, &cluster.node.url, "job watch j");
    let bar = "[#####-----] 90/180";
    wait_for_text(&read, bar);
    ok(&cluster, "job list", bar);
    ok(&cluster, "job show j", bar);
    cluster.file("read", "");
    wait_for_text(&read, "[##########] 1/1");
    cluster.file("end", "");
    watch.assert_exit(0);
    cluster
        .run_line("report --progress 50%")
        .assert_exit(2, "such as 3/180");
}
