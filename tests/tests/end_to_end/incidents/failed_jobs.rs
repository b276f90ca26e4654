//! "Jobs failed overnight. Find them and run them again."

use std::fs;

use fermata_api::jobs::JobResult;
use fermata_e2e::{Cluster, DEADLINE, wait_for};
use serde_json::json;

use super::{first_row, items, json, start_worker, submit_all, text};

/// More than one page of `job list`.
const FAILED: usize = 110;
const RETRY: &str = "job retry --event sync --failed --since 12h";

#[tokio::test(flavor = "multi_thread")]
async fn failed_jobs_are_found_and_rerun_once() {
    let mut cluster = Cluster::start().await;
    // Jobs fail until this file exists, and then append their params to it.
    let results = cluster.directory().join("results");
    let script = format!(
        r#"[ "$FERMATA_EVENT" = ping ] || {{ [ -e {0} ] && echo "$FERMATA_PARAMS" >> {0}; }}"#,
        results.display()
    );
    let _worker = start_worker(&cluster, &script).await;
    fail_overnight(&cluster).await;

    let pools = text(&cluster, "pool list").await;
    assert_eq!(first_row(&pools)[..2], ["cap:crm", "failing"], "{pools}");
    let pool = json(&cluster, "pool show cap:crm").await;
    assert_eq!(pool["recent_failures"], FAILED + 1, "{pool}");
    let line = "job list --event sync --failed --since 12h --limit 1000";
    assert_eq!(items(&cluster, line).await.len(), FAILED);

    fs::write(&results, "").expect("the directory is writable");
    let preview = text(&cluster, &format!("{RETRY} --dry-run")).await;
    let expected = format!("{FAILED} jobs would be rerun");
    assert!(preview.contains(&expected), "{preview}");
    text(&cluster, RETRY).await;
    wait_until_idle(&cluster).await;

    // Most reruns have expired, and another node leads.
    cluster.kill(cluster.leader().await).await;
    let repeated = json(&cluster, RETRY).await;
    assert_eq!(repeated["retried"], 0, "{repeated}");
    assert_eq!(repeated["already_retried"], FAILED, "{repeated}");
    let audit = text(&cluster, "audit").await;
    assert!(audit.contains("jobs rerun"), "{audit}");

    let left = items(&cluster, "job list --failed --not-retried").await;
    let left: Vec<_> = left.iter().map(|job| &job["id"]).collect();
    assert_eq!(left, ["report"], "the filter spared the other event");
    let rerun = json(&cluster, "job retry report").await;
    assert_eq!(rerun["retry_of"], "report", "{rerun}");
    wait_until_idle(&cluster).await;

    let results = fs::read_to_string(&results).expect("the file exists");
    let mut ran: Vec<usize> = results.lines().flat_map(str::parse).collect();
    ran.sort_unstable();
    assert_eq!(ran, Vec::from_iter(0..=FAILED), "each job ran again once");
    let pool = json(&cluster, "pool show cap:crm").await;
    assert_eq!(pool["status"], "ok", "{pool}");
}

/// Runs the jobs, and waits until those that succeeded have expired.
async fn fail_overnight(cluster: &Cluster) {
    text(cluster, "quota set crm --max 20").await;
    for event in ["sync", "report", "ping"] {
        cluster.define_event(event, json!({"quota": "crm"})).await;
    }
    let jobs = (0..FAILED).map(|account| json!({"event": "sync", "params": account}));
    let report = json!({"id": "report", "event": "report", "params": FAILED});
    submit_all(cluster, jobs.chain([report, json!({"event": "ping"})])).await;
    text(cluster, "settings set retention_s=1").await;
    wait_until_idle(cluster).await;
}

/// Waits until only failed jobs and the events' last results are left.
async fn wait_until_idle(cluster: &Cluster) {
    let client = cluster.client();
    wait_for("all jobs have ended", 2 * DEADLINE, async || {
        let usage = client.get_quota("crm").await.ok()?.usage?;
        (usage.running + usage.queued == 0).then_some(())
    })
    .await;
    wait_for("the successes have expired", DEADLINE, async || {
        // Only a write evicts so few jobs, even a rejected one.
        let _ = client.cancel_job("no-such-job").await;
        let page = client.list_jobs().result(JobResult::Succeeded).send().await;
        // The last 20 results of `sync`, and one each of the other events.
        (page.ok()?.items.len() <= 22).then_some(())
    })
    .await;
}
