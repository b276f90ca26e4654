//! `fermata pool reset` with `--keep-budgets` and `--dry-run`.

use crate::harness::{Cluster, words};

/// The counts of the open windows, in ascending order.
fn counts(cluster: &Cluster) -> Vec<u64> {
    let windows = cluster.json(&["pool", "windows"]);
    let windows = windows["items"].as_array().expect("windows").iter();
    let mut counts = Vec::from_iter(windows.filter_map(|window| window["count"].as_u64()));
    counts.retain(|count| *count > 0);
    counts.sort_unstable();
    counts
}

#[test]
fn reset_of_all_windows_keeps_budgets() {
    let cluster = Cluster::start();
    for line in [
        "quota set llm --rate tokens=900/month --rate 9/1h --tenant-rate tokens=500/month --tenant-rate 5/1h",
        "exec --quota llm --tenant acme --cost tokens=40 -- true",
        "exec --key daily --rate 9/1d --style sliding -- true",
    ] {
        cluster.run_line(line).assert_exit(0, "");
    }
    let before = [1, 1, 1, 40, 40];
    assert_eq!(counts(&cluster), before);

    for (line, output) in [
        ("pool reset --all --dry-run", "3 windows would be reset"),
        (
            "pool reset --all --keep-budgets --dry-run",
            "3 windows would be reset",
        ),
        (
            "pool reset daily --dry-run",
            "cap:daily would be reset: discards 1 start",
        ),
        ("pool reset llm --dry-run", "would be reset"),
    ] {
        cluster.run_line(line).assert_exit(0, output);
    }
    assert_eq!(counts(&cluster), before);

    cluster.json(&words("pool reset --all"));
    assert_eq!(counts(&cluster), [40, 40]);
    let audit = cluster.run_line("audit").assert_exit(0, "cap:daily");
    assert!(!audit.stdout.contains("40 of"), "{}", audit.stdout);
}
