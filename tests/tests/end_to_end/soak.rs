//! A short version of `scripts/bench/soak`: workers are killed and paused, and leaders are killed.

use fermata_e2e::{SoakOptions, soak};

#[tokio::test(flavor = "multi_thread")]
async fn worker_faults_repeat_no_job_and_leak_nothing() {
    let seed = fermata_e2e::seed();
    let options = SoakOptions {
        jobs: 300,
        workers: 4,
        max_jobs: 8,
        amount: 12,
        seed,
    };
    let report = soak(options).await;
    println!("{report}");
    assert!(report.audit.holds(), "seed {seed}: {report}");
    assert_eq!(report.active_afterwards, options.amount, "{report}");
    assert!(
        report.leftover_processes.is_empty(),
        "{:?}",
        report.leftover_processes
    );
    assert_eq!(report.succeeded + report.lost, 300, "{report}");
}
