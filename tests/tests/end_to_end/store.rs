//! After a kill or a disk fault, acknowledged jobs survive, or the node names the damaged file and
//! the remedy (F23, F24).
//!
//! The replica's store tests corrupt the files byte by byte.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fermata_api::jobs::Launch;
use fermata_client::{Client, ClientOptions};
use fermata_e2e::disk::{DiskFault, FaultyDisk, SmallDisk};
use fermata_e2e::{
    Cluster, ClusterOptions, DEADLINE, Process, binary, copy_directory, last_log_file, wait_for,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::process::Command;

const KILLS: u32 = 8;
/// Concurrent clients.
const SUBMITTERS: u64 = 4;
/// Slightly more than a node needs to start.
const DISK_BYTES: u64 = 24 << 20;

fn queued_job(id: &str) -> Launch {
    let request = json!({"id": id, "event": "hold", "executor": "caller", "lease_s": 3_600});
    serde_json::from_value(request).expect("a launch")
}

async fn define(cluster: &Cluster) {
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 1_000_000}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
}

/// A client that gives up after one second.
fn short_timeout_client(cluster: &Cluster) -> Client {
    cluster.client_with(ClientOptions {
        deadline: Duration::from_secs(1),
        answer_timeout: Duration::from_secs(1),
        ..ClientOptions::default()
    })
}

/// Submits until a request fails, and returns the number of acknowledged jobs.
async fn submit_until_it_fails(client: &Client, name: &str, acknowledged: &AtomicU64) -> u64 {
    for number in 0.. {
        let submitted = client
            .submit_launch(queued_job(&format!("{name}-{number}")))
            .send()
            .await;
        if submitted.is_err() {
            return number;
        }
        acknowledged.fetch_add(1, Ordering::Relaxed);
    }
    unreachable!("the loop ends with a failed launch")
}

/// Asserts that every acknowledged job exists.
async fn assert_jobs_exist(cluster: &Cluster, name: &str, jobs: u64) {
    let client = cluster.client();
    for number in 0..jobs {
        let id = format!("{name}-{number}");
        let job = client.get_job(&id).await;
        job.unwrap_or_else(|error| panic!("{id} was acknowledged but is missing: {error}"));
    }
}

/// Asserts that `fermata inspect` accepts the data directory of node 1.
async fn assert_store_intact(cluster: &Cluster) {
    let mut command = Command::new(binary());
    command.arg("inspect").arg(&cluster.node(1).data);
    let output = command.output().await.expect("the binary runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{error}");
}

/// F23: a power loss left a store that would not open.
#[tokio::test(flavor = "multi_thread")]
async fn random_kills_lose_no_acknowledged_job() {
    let seed = fermata_e2e::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::with_nodes(1).await;
    define(&cluster).await;
    for kill in 0..KILLS {
        let acknowledged = Arc::new(AtomicU64::new(0));
        let submitters: Vec<_> = (0..SUBMITTERS)
            .map(|submitter| {
                let (client, acknowledged) =
                    (short_timeout_client(&cluster), Arc::clone(&acknowledged));
                let name = format!("k{kill}-{submitter}");
                tokio::spawn(
                    async move { submit_until_it_fails(&client, &name, &acknowledged).await },
                )
            })
            .collect();
        let expected = random.random_range(1..60);
        wait_for("some launches are acknowledged", DEADLINE, async || {
            (acknowledged.load(Ordering::Relaxed) >= expected).then_some(())
        })
        .await;
        cluster.kill(1).await;
        let mut counts = Vec::new();
        for submitter in submitters {
            counts.push(submitter.await.expect("a launcher"));
        }
        assert_store_intact(&cluster).await;
        cluster.start_node(1).await;
        cluster.leader().await;
        for (submitter, jobs) in counts.into_iter().enumerate() {
            assert_jobs_exist(&cluster, &format!("k{kill}-{submitter}"), jobs).await;
        }
    }
}

/// A single node on a tmpfs.
async fn start_on_small_disk() -> (Cluster, SmallDisk) {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(&directory.path().join("node-1"), DISK_BYTES);
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_in(directory, options).await;
    define(&cluster).await;
    (cluster, disk)
}

/// F24: a node with a full disk hung, and a restart did not help.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and mount"]
async fn full_disk_stops_the_node_without_data_loss() {
    let (mut cluster, disk) = start_on_small_disk().await;
    let acknowledged = AtomicU64::new(0);
    disk.fill();
    let jobs = submit_until_it_fails(&short_timeout_client(&cluster), "full", &acknowledged).await;
    // The node may have refused the job in time, but it accepts definitions until it fails.
    let client = short_timeout_client(&cluster);
    let event = json!({"params": "x".repeat(10_000)});
    let event = serde_json::from_value(event).expect("an event");
    wait_for("the remaining space is used", DEADLINE, async || {
        let _ = client.save_event("large", &event).await;
        cluster.view(1).await.is_none().then_some(())
    })
    .await;
    let exit = cluster.wait_for_exit(1).await;
    assert!(!exit.status.success(), "{}", exit.status);
    assert!(
        exit.output.contains("No space left on device") && exit.output.contains("grow the volume"),
        "{}",
        exit.output
    );

    // With space available, the node restarts with all acknowledged jobs.
    disk.restore_size();
    assert_store_intact(&cluster).await;
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_jobs_exist(&cluster, "full", jobs).await;
    submit_one(&cluster, "after").await;
    cluster.stop(1).await;
    drop(disk);
}

async fn submit_one(cluster: &Cluster, id: &str) {
    let submitted = cluster.client().submit_launch(queued_job(id)).send().await;
    submitted.expect("a launch");
}

#[tokio::test]
#[ignore = "needs root and mount"]
async fn read_only_directory_is_rejected() {
    let (mut cluster, disk) = start_on_small_disk().await;
    submit_one(&cluster, "kept-0").await;
    cluster.stop(1).await;
    disk.make_read_only();
    let command = cluster.serve_command(1);
    let exit = Process::start("protected", command, cluster.directory());
    let exit = exit.wait_for_exit(DEADLINE).await;
    assert!(!exit.status.success(), "{}", exit.output);
    let data = cluster.node(1).data.display().to_string();
    assert!(exit.output.contains(&data), "{}", exit.output);
    assert!(
        exit.output.contains("Read-only file system"),
        "{}",
        exit.output
    );
    // Inspection works on a read-only directory.
    assert_store_intact(&cluster).await;

    disk.make_writable();
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_jobs_exist(&cluster, "kept", 1).await;
    cluster.stop(1).await;
    drop(disk);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and strace"]
async fn failed_sync_stops_the_node_without_acknowledging() {
    let mut cluster = Cluster::with_nodes(1).await;
    define(&cluster).await;
    let acknowledged = AtomicU64::new(0);
    submit_one(&cluster, "before-0").await;
    let process = cluster.node(1).process().id();
    let disk = FaultyDisk::attach(process, DiskFault::Failing).await;
    let jobs =
        submit_until_it_fails(&short_timeout_client(&cluster), "failing", &acknowledged).await;
    assert_eq!(jobs, 0, "a launch was acknowledged without a sync");
    let exit = cluster.wait_for_exit(1).await;
    drop(disk);
    assert!(!exit.status.success(), "{}", exit.status);
    assert!(
        exit.output.contains("Input/output error"),
        "{}",
        exit.output
    );

    assert_store_intact(&cluster).await;
    cluster.start_node(1).await;
    cluster.leader().await;
    assert_jobs_exist(&cluster, "before", 1).await;
    submit_one(&cluster, "after").await;
}

/// A slow sync must delay every response.
#[tokio::test]
#[ignore = "needs root and strace"]
async fn submission_is_acknowledged_only_after_its_sync() {
    const DELAY: Duration = Duration::from_millis(400);
    let cluster = Cluster::with_nodes(1).await;
    define(&cluster).await;
    let process = cluster.node(1).process().id();
    let disk = FaultyDisk::attach(process, DiskFault::Slow(DELAY)).await;
    for number in 0..3 {
        let sent = Instant::now();
        submit_one(&cluster, &format!("slow-{number}")).await;
        assert!(
            sent.elapsed() >= DELAY,
            "acknowledged after {:?}",
            sent.elapsed()
        );
    }
    disk.detach().await;
    submit_one(&cluster, "quick").await;
}

/// A follower that is restored from an old copy lacks entries that it acknowledged. The leader
/// reports that and continues with the others. The follower exits and never starts in that
/// directory again.
#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_follower_is_rejected_without_data_loss() {
    let mut cluster = Cluster::start().await;
    define(&cluster).await;
    submit_one(&cluster, "before-0").await;
    let follower = cluster.follower().await;
    let data = cluster.node(follower).data.clone();
    let backup = cluster.directory().join("backup");
    cluster.stop(follower).await;
    copy_directory(&data, &backup);
    cluster.start_node(follower).await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        submit_one(&cluster, &format!("meanwhile-{number}")).await;
    }
    cluster.stop(follower).await;
    fs::remove_dir_all(&data).expect("the data directory");
    copy_directory(&backup, &data);
    let assert_rejected = async |cluster: &Cluster| {
        let process = Process::start(
            "rolled-back",
            cluster.serve_command(follower),
            cluster.directory(),
        );
        let exit = process.wait_for_exit(DEADLINE).await;
        assert_eq!(exit.status.code(), Some(1), "{}", exit.output);
        let directory = data.display().to_string();
        for part in [
            &*directory,
            "was rolled back",
            "with an empty data directory and a new",
        ] {
            assert!(exit.output.contains(part), "no {part}: {}", exit.output);
        }
    };
    assert_rejected(&cluster).await;
    let log = cluster.node(leader).process().output();
    assert!(
        log.contains(&format!("node {follower} is missing entry"))
            && log.contains("with an empty data directory and a new node id"),
        "{log}"
    );
    submit_one(&cluster, "after-0").await;
    let view = cluster
        .view(leader)
        .await
        .expect("the leader still responds");
    assert_eq!(view.leader, Some(leader), "{view:?}");

    // The directory is marked, so it is rejected even without the leader that saw the loss.
    cluster.kill(leader).await;
    assert_rejected(&cluster).await;
    cluster.start_node(leader).await;
    assert_jobs_exist(&cluster, "before", 1).await;
    assert_jobs_exist(&cluster, "meanwhile", 20).await;
    assert_jobs_exist(&cluster, "after", 1).await;
}

/// F23: a power loss left a store that would not open, or opened with wrong data.
///
/// All nodes are killed. One repairs a torn tail. One has a flipped bit, so it names the file and
/// exits without voting. With the third node the cluster recovers, and no confirmed start is lost.
#[tokio::test(flavor = "multi_thread")]
async fn f23_torn_tail_is_repaired_and_corrupt_node_does_not_vote() {
    const JOBS: u64 = 20;
    let mut cluster = Cluster::start().await;
    cluster.define_event("hold", json!({})).await;
    let api = cluster.api(cluster.leader().await);
    for number in 0..JOBS {
        let job = format!("job-{number}");
        assert_eq!(api.submit_by_caller(&job, "hold").await.status, 201);
        api.must_post_job(&job, "started", &json!({"attempt": 1}))
            .await;
    }
    // The other two copies of the last entry are about to be damaged, so node 3 must have it.
    cluster.wait_until_all_applied().await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    let corrupt = |node: u64, corrupt: &dyn Fn(&mut Vec<u8>)| {
        let file = last_log_file(&cluster.node(node).data);
        let mut bytes = fs::read(&file).expect("the log");
        corrupt(&mut bytes);
        fs::write(&file, bytes).expect("the log");
        file
    };
    corrupt(1, &|bytes| bytes.truncate(bytes.len() - 3));
    let damaged = corrupt(2, &|bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x40;
    });

    cluster.start_node(1).await;
    let exit = Process::start("damaged", cluster.serve_command(2), cluster.directory());
    let exit = exit.wait_for_exit(DEADLINE).await;
    assert!(!exit.status.success(), "{}", exit.output);
    let damaged = damaged.display().to_string();
    assert!(exit.output.contains(&damaged), "{}", exit.output);
    // Node 1 would have a quorum if the damaged node had voted.
    let alone = cluster.api(1).get("/v1/jobs/job-0").await;
    assert_eq!(alone.status, 503, "{}", alone.json);
    let view = cluster.view(1).await.expect("the node responds");
    assert_eq!((view.leader, view.has_quorum), (None, false));

    cluster.start_node(3).await;
    // The repaired node first waits 30 s for the damaged one.
    wait_for("two nodes have a leader", 2 * DEADLINE, async || {
        cluster.view(1).await?.leader
    })
    .await;
    cluster.leader().await;
    let api = cluster.api(1);
    for number in 0..JOBS {
        assert_eq!(api.job_status(&format!("job-{number}")).await, "active#1");
    }
    assert_eq!(api.submit_by_caller("after", "hold").await.status, 201);
}

/// F24: a leader with a full or hung disk kept leading and did nothing.
///
/// Submissions continue through the other nodes. With a full disk the node exits, and restarts once
/// there is space. With a hung disk it hands over, and resumes when the sync returns.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, mount and strace"]
async fn f24_leader_with_full_or_hung_disk_is_replaced() {
    const HANGS: Duration = Duration::from_secs(60);
    let directory = tempfile::tempdir().expect("a directory");
    let disks: Vec<SmallDisk> = (1..=3)
        .map(|node| SmallDisk::mount(&directory.path().join(format!("node-{node}")), DISK_BYTES))
        .collect();
    let mut cluster = Cluster::start_in(directory, ClusterOptions::default()).await;
    define(&cluster).await;
    let client = cluster.client();

    let leader = cluster.leader().await;
    // Until its peers have reported their space, the leader refuses work by its own disk alone.
    let at_leader = Client::connect([cluster.url(leader, "")]).expect("a URL");
    wait_for("a report on each small disk", DEADLINE, async || {
        let problems = at_leader.cluster_status().await.ok()?.problems;
        let reported = problems.iter().filter(|it| it.code == "disk_almost_full");
        (reported.count() == disks.len()).then_some(())
    })
    .await;
    let disk = &disks[usize::try_from(leader).expect("a small id") - 1];
    disk.fill();
    let mut full = 0;
    wait_for("the remaining space is used", DEADLINE, async || {
        for _ in 0..10 {
            let submitted = client
                .submit_launch(queued_job(&format!("full-{full}")))
                .send()
                .await;
            submitted.expect("the launch succeeds");
            full += 1;
        }
        cluster.view(leader).await.is_none().then_some(())
    })
    .await;
    let exit = cluster.wait_for_exit(leader).await;
    assert!(!exit.status.success(), "{}", exit.status);
    let log = &exit.output;
    assert!(log.contains("No space left on device"), "{log}");
    disk.restore_size();
    cluster.start_node(leader).await;
    assert_jobs_exist(&cluster, "full", full).await;

    let leader = cluster.leader().await;
    let process = cluster.node(leader).process().id();
    let disk = FaultyDisk::attach(process, DiskFault::Slow(HANGS)).await;
    let started_at = Instant::now();
    for number in 0..10 {
        let submitted = client
            .submit_launch(queued_job(&format!("hung-{number}")))
            .send()
            .await;
        submitted.expect("the launch succeeds");
    }
    assert!(
        started_at.elapsed() < HANGS / 2,
        "after {:?}",
        started_at.elapsed()
    );
    cluster.wait_for_successor(leader).await;
    // The sync blocks until strace detaches.
    disk.detach().await;
    assert_jobs_exist(&cluster, "hung", 10).await;
    cluster.leader().await;
    submit_one(&cluster, "after").await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    drop(disks);
}
