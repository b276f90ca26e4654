//! Rolling upgrade from the previous release to the current one. Run it with `scripts/upgrade-test`.

mod load;
mod named_quotas;
mod nodes;
mod quotas;
mod requests;
mod retries;
mod snapshots;
mod version;

use fermata_api::bounds::PARAMS_BYTES_MAX;
use fermata_api::settings::Settings;
use fermata_e2e::Cluster;
use http::Method;
use serde_json::json;

use load::Load;
use nodes::NODES;
use version::Version::{Current, Released};

/// The format of the previous release.
const FORMAT: u32 = 8;

#[tokio::main]
async fn main() {
    println!("step: start three nodes, workers and exec of the previous release");
    let mut cluster = nodes::start_released(&[]).await;
    nodes::wait_for_format(&cluster, FORMAT).await;
    let settings = Settings {
        params_bytes_max: PARAMS_BYTES_MAX as u64,
        ..Settings::default()
    };
    let stored = cluster.client().put_settings(&settings).await;
    stored.expect("the settings are valid");
    let mut load = Load::start(&cluster).await;
    requests::check_leader(&cluster, &mut load, 1).await;

    upgrade_nodes(&mut cluster, &mut load).await;
    roll_back_one_node(&mut cluster, &mut load).await;
    let newest = nodes::newest_format(&cluster, 3).await;
    raise_format(&mut cluster, &mut load, newest).await;

    println!("step: check the history and the final digests");
    load.finish(&cluster).await;
    cluster.assert_same_state().await;

    println!("step: upgrade a second cluster without --hold-format");
    upgrade_automatically(newest).await;
    println!("upgrade test passed");
}

/// Both peers of a node that catches up run the same version, so an unplanned election cannot
/// change the direction of the snapshot transfer.
async fn upgrade_nodes(cluster: &mut Cluster, load: &mut Load) {
    println!("step: upgrade node 3, which catches up from a released snapshot");
    nodes::stop_and_compare_digests(cluster, 3).await;
    snapshots::catch_up(cluster, 3, Current).await;
    requests::check_leader(cluster, load, 1).await;
    let upgrade = Current.run(&cluster.urls(), &["cluster", "upgrade"]).await;
    upgrade.expect_err("two nodes still run the previous release");
    nodes::wait_for_format(cluster, FORMAT).await;
    requests::check_leader(cluster, load, 3).await;
    assert_upgrade_blocked(cluster, 3, &[1, 2]).await;

    println!("step: upgrade node 2");
    nodes::stop_and_compare_digests(cluster, 2).await;
    nodes::start(cluster, 2, Current, &[]).await;
    requests::check_leader(cluster, load, 2).await;

    println!("step: released node 1 catches up from a current snapshot");
    nodes::stop_and_compare_digests(cluster, 1).await;
    snapshots::catch_up(cluster, 1, Released).await;
    requests::check_leader(cluster, load, 1).await;

    println!("step: upgrade node 1 with --hold-format");
    nodes::stop_and_compare_digests(cluster, 1).await;
    nodes::start(cluster, 1, Current, &["--hold-format"]).await;
    for leader in [1, 3] {
        requests::check_leader(cluster, load, leader).await;
    }
    nodes::wait_for_format(cluster, FORMAT).await;
}

/// The current binary wrote both the snapshot and the log of node 3.
async fn roll_back_one_node(cluster: &mut Cluster, load: &mut Load) {
    println!("step: roll node 3 back, then upgrade it again");
    nodes::stop_and_compare_digests(cluster, 3).await;
    assert_upgrade_blocked(cluster, 2, &[3]).await;
    nodes::start(cluster, 3, Released, &["--hold-format"]).await;
    assert_upgrade_blocked(cluster, 2, &[3]).await;
    requests::check_leader(cluster, load, 3).await;
    nodes::stop_and_compare_digests(cluster, 3).await;
    nodes::start(cluster, 3, Current, &[]).await;
    nodes::wait_for_format(cluster, FORMAT).await;
}

async fn raise_format(cluster: &mut Cluster, load: &mut Load, newest: u32) {
    let error = format!("has format {newest}");
    println!("step: raise the format");
    let before_rise = nodes::applied(cluster, 3).await;
    let upgrade = Current.run(&cluster.urls(), &["cluster", "upgrade"]).await;
    upgrade.expect("every node supports the current format");
    nodes::wait_for_format(cluster, newest).await;
    let after_rise = nodes::applied(cluster, 3).await;
    requests::check_leader(cluster, load, 2).await;

    println!("step: the released binary refuses a log in the current format");
    // A graceful stop would leave a snapshot in the current format.
    cluster.kill(3).await;
    let snapshot = nodes::assert_rollback_refused(cluster, 3, &error).await;
    assert!(
        snapshot <= before_rise,
        "the snapshot must be in the old format"
    );
    assert_audit_has_values(cluster, 3).await;

    println!("step: the released binary refuses a snapshot in the current format");
    snapshots::compact_logs(cluster, &[3]).await;
    nodes::stop(cluster, 3).await;
    let snapshot = nodes::assert_rollback_refused(cluster, 3, &error).await;
    assert!(
        snapshot >= after_rise,
        "the snapshot must be in the current format"
    );
    assert_audit_has_values(cluster, 3).await;
    requests::check_leader(cluster, load, 3).await;
}

async fn upgrade_automatically(newest: u32) {
    let keys = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = nodes::start_released(&retries::key_flags(keys.path())).await;
    nodes::wait_for_format(&cluster, FORMAT).await;
    retries::fail_job(&cluster).await;
    let request = retries::KeyedSubmission::send(&cluster).await;
    for id in NODES {
        nodes::wait_for_format(&cluster, FORMAT).await;
        nodes::stop_and_compare_digests(&mut cluster, id).await;
        nodes::start(&mut cluster, id, Current, &[]).await;
        request.repeat(&cluster).await;
    }
    nodes::wait_for_format(&cluster, newest).await;
    request.repeat(&cluster).await;
    retries::rerun_failed_job(&cluster).await;
    cluster.assert_same_state().await;
}

/// `leader` runs the current binary.
async fn assert_upgrade_blocked(cluster: &Cluster, leader: u64, blockers: &[u64]) {
    let urls = [cluster.node(leader).url()];
    let upgrade = async || Current.run(&urls, &["cluster", "upgrade"]).await;
    let result = nodes::with_leader(cluster, leader, upgrade).await;
    let error = result.expect_err("the cluster must stay on the release's format");
    for id in blockers {
        assert!(error.contains(&format!("node {id}")), "{error}");
    }
}

/// Reads the node's own copy of the state.
async fn assert_audit_has_values(cluster: &Cluster, id: u64) {
    let path = "/v1/audit?values=true&consistency=stale";
    let page = requests::send(cluster, id, Method::GET, path, None).await;
    let mut records = page["items"].as_array().expect("a page").iter();
    let edit = records.find(|record| record["action"] == "put_category");
    let edit = edit.expect("a category was edited");
    assert_eq!(edit["before"], json!({"title": "plain"}), "{edit}");
    assert_eq!(edit["after"], json!({"title": requests::NOTE}), "{edit}");
}
