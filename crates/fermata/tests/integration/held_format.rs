//! A node that holds the format of the previous release.

use crate::harness::{Cluster, Process, ok, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");
const KEY: &str = "0123456789abcdef0123456789abcdef";

#[test]
fn worker_runs_jobs_before_and_after_the_upgrade() {
    let cluster = Cluster::held(KEY);
    let key = format!("--api-key-file {}", cluster.file("key", KEY));
    let run = |line: &str, expected: &str| ok(&cluster, &format!("{line} {key}"), expected);
    run("event set fresh", "created");
    let script = r#""$0" report --value 17
        test $FERMATA_JOB != parent || echo '{"event": "fresh"}' | "$0" report --spawn -"#;
    let mut command = cluster.client();
    command
        .args(words(&format!("worker --event fresh {key} --")))
        .args(["sh", "-c", script, FERMATA]);
    let _worker = Process::start(&mut command, cluster.path("worker.log"));

    run("cluster status", "format 8");
    run(
        "job submit fresh --id parent --wait end --timeout 30",
        "code 0",
    );
    let parent = run("--output json job show parent", "").json();
    assert_eq!(parent["value"], 17);
    assert_eq!(parent["child_counts"]["succeeded"], 1);

    run("cluster upgrade", "format 9");
    run("job submit fresh --wait end --timeout 30", "code 0");
}
