//! `fermata worker --echo`.

use rustix::process::Signal;

use crate::harness::{Cluster, fermata_after};

#[test]
fn all_output_is_echoed_before_the_worker_exits() {
    let cluster = Cluster::start();
    let path = cluster.path("stdout");
    let redirected = fermata_after(&format!("exec > {}", path.display()));
    let argv = ["sh", "-c", "seq 1 20000; printf end >&2"];
    let options = ["--echo", "--max-jobs", "2"];
    let mut worker = cluster.worker_from(redirected, "w", &options, &argv);
    cluster
        .run_line("job submit --id j --count 2")
        .assert_exit(0, "");
    for job in ["j-1", "j-2"] {
        cluster.wait_for_state(job, "complete");
    }
    worker.signal(Signal::TERM);
    worker.assert_exit(0);
    let echoed = std::fs::read_to_string(path).expect("the worker's stdout");
    let numbers = (1..=20_000).map(|number| number.to_string());
    let expected = Vec::from_iter(numbers.chain(["end".to_owned()]));
    for prefix in ["[j-1] ", "[j-2] "] {
        let lines = echoed.lines().filter_map(|line| line.strip_prefix(prefix));
        assert!(lines.eq(expected.iter().map(String::as_str)), "{prefix}");
    }
}

#[test]
fn blocked_stdout_stalls_neither_results_nor_cancellation() {
    let cluster = Cluster::start();
    let pipe = cluster.path("stdout").display().to_string();
    let full = format!("mkfifo {pipe}; exec 1<> {pipe}; head -c 65536 /dev/zero");
    let argv = ["sh", "-c", "[ $FERMATA_JOB = endless ] && yes; echo done"];
    let options = ["--echo", "--max-jobs", "2"];
    let mut worker = cluster.worker_from(fermata_after(&full), "w", &options, &argv);
    cluster
        .run_line("job submit --id endless --wait start")
        .assert_exit(0, "");
    cluster
        .run_line("job submit --id short --wait end")
        .assert_exit(0, "code 0");
    assert_eq!(
        cluster.wait_for_state("short", "complete")["description"],
        "done"
    );
    cluster.run_line("job cancel endless").assert_exit(0, "");
    cluster.wait_for_state("endless", "aborted");
    worker.signal(Signal::TERM);
    worker.assert_exit(0);
    assert!(worker.log().contains("stdout is blocked"));
}
