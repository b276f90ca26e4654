//! The disks of nodes, alone and among others: whatever becomes of them, what was answered is there, or the
//! node says which file is wrong and what to do (F23, F24).
//!
//! What lies within the files is spoilt byte by byte in `crates/replica/tests/store`; here the
//! binary is killed, and its file system and its system calls fail.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fermata_api::jobs::LaunchRequest;
use fermata_client::{Client, ClientOptions};
use fermata_e2e::disk::{DiskFault, FaultyDisk, SmallDisk};
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, Process, binary, copy_folder, wait_for};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use tokio::process::Command;

/// Sets a run's random choices; a failure prints the one that it had.
const SEED_VARIABLE: &str = "FERMATA_SEED";
const KILLS: u32 = 8;
/// Clients that launch at once.
const LAUNCHERS: u64 = 4;
/// What a node takes to come up, and a little.
const DISK_BYTES: u64 = 24 << 20;

fn waiting(id: String) -> LaunchRequest {
    let request = json!({"event": "hold", "executor": "caller", "lease_s": 3_600});
    LaunchRequest {
        id: Some(id),
        ..serde_json::from_value(request).expect("a launch")
    }
}

async fn define(cluster: &Cluster) {
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 1_000_000}]);
    cluster
        .define_event("hold", json!({"limits": limits}))
        .await;
}

/// A client that does not wait for a node that is gone.
fn impatient(cluster: &Cluster) -> Client {
    cluster.client_with(ClientOptions {
        deadline: Duration::from_secs(1),
        answer_timeout: Duration::from_secs(1),
        ..ClientOptions::default()
    })
}

/// Launches until one is not answered; answers how many were.
async fn launch_until_it_fails(client: &Client, name: &str, answered: &AtomicU64) -> u64 {
    for number in 0.. {
        let launched = client.launch(waiting(format!("{name}-{number}"))).await;
        if launched.is_err() {
            return number;
        }
        answered.fetch_add(1, Ordering::Relaxed);
    }
    unreachable!("one fails")
}

/// Every job that was answered is there.
async fn must_have(cluster: &Cluster, name: &str, jobs: u64) {
    let client = cluster.client();
    for number in 0..jobs {
        let id = format!("{name}-{number}");
        let job = client.job(&id).await;
        job.unwrap_or_else(|error| panic!("{id} was answered, and then: {error}"));
    }
}

/// What `fermata inspect` says of its folder: it is whole.
async fn must_be_whole(cluster: &Cluster) {
    let mut command = Command::new(binary());
    command.arg("inspect").arg(&cluster.node(1).data);
    let output = command.output().await.expect("the binary runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{error}");
}

/// F23: power loss left a store that would not open. Here it opens, with all that was answered.
#[tokio::test(flavor = "multi_thread")]
async fn killed_at_any_moment_it_keeps_what_it_answered() {
    let given = std::env::var(SEED_VARIABLE).ok();
    let given = given.and_then(|text| text.parse().ok());
    let seed: u64 = given.unwrap_or_else(rand::random);
    println!("REPRODUCE WITH: {SEED_VARIABLE}={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::of(1).await;
    define(&cluster).await;
    for kill in 0..KILLS {
        let answered = Arc::new(AtomicU64::new(0));
        let launchers: Vec<_> = (0..LAUNCHERS)
            .map(|launcher| {
                let (client, answered) = (impatient(&cluster), Arc::clone(&answered));
                let name = format!("k{kill}-{launcher}");
                tokio::spawn(async move { launch_until_it_fails(&client, &name, &answered).await })
            })
            .collect();
        let wanted = random.random_range(1..60);
        wait_for("some launches are answered", DEADLINE, async || {
            (answered.load(Ordering::Relaxed) >= wanted).then_some(())
        })
        .await;
        cluster.kill(1).await;
        let mut counts = Vec::new();
        for launcher in launchers {
            counts.push(launcher.await.expect("a launcher"));
        }
        must_be_whole(&cluster).await;
        cluster.start_node(1).await;
        cluster.leader().await;
        for (launcher, jobs) in counts.into_iter().enumerate() {
            must_have(&cluster, &format!("k{kill}-{launcher}"), jobs).await;
        }
    }
}

/// A node on a disk of its own.
async fn on_a_small_disk() -> (Cluster, SmallDisk) {
    let folder = tempfile::tempdir().expect("a folder");
    let disk = SmallDisk::mount(&folder.path().join("node-1"), DISK_BYTES);
    let options = ClusterOptions {
        nodes: 1,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_in(folder, options).await;
    define(&cluster).await;
    (cluster, disk)
}

/// F24: with a full disk a node did nothing, and a restart did not help.
#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_ends_it_and_costs_nothing_that_was_answered() {
    let (mut cluster, disk) = on_a_small_disk().await;
    let answered = AtomicU64::new(0);
    disk.fill();
    let jobs = launch_until_it_fails(&impatient(&cluster), "full", &answered).await;
    let exit = cluster.ended(1).await;
    assert!(!exit.status.success(), "{}", exit.status);
    assert!(
        exit.output.contains("No space left on device"),
        "{}",
        exit.output
    );

    // As long as it is full, it says so and stays away, or it comes up with everything.
    disk.widen();
    must_be_whole(&cluster).await;
    cluster.start_node(1).await;
    cluster.leader().await;
    must_have(&cluster, "full", jobs).await;
    launch_one(&cluster, "after").await;
    cluster.stop(1).await;
    drop(disk);
}

async fn launch_one(cluster: &Cluster, id: &str) {
    let launched = cluster.client().launch(waiting(id.to_owned())).await;
    launched.expect("a launch");
}

#[tokio::test]
async fn a_folder_that_may_not_be_written_to_is_refused() {
    let (mut cluster, disk) = on_a_small_disk().await;
    launch_one(&cluster, "kept-0").await;
    cluster.stop(1).await;
    disk.protect();
    let command = cluster.serve_command(1);
    let exit = Process::start("protected", command, cluster.folder());
    let exit = exit.ended(DEADLINE).await;
    assert!(!exit.status.success(), "{}", exit.output);
    let data = cluster.node(1).data.display().to_string();
    assert!(exit.output.contains(&data), "{}", exit.output);
    assert!(
        exit.output.contains("Read-only file system"),
        "{}",
        exit.output
    );
    // To look at it nothing need be written there.
    must_be_whole(&cluster).await;

    disk.unprotect();
    cluster.start_node(1).await;
    cluster.leader().await;
    must_have(&cluster, "kept", 1).await;
    cluster.stop(1).await;
    drop(disk);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_fails_is_not_answered_and_ends_it() {
    let mut cluster = Cluster::of(1).await;
    define(&cluster).await;
    let answered = AtomicU64::new(0);
    launch_one(&cluster, "before-0").await;
    let process = cluster.node(1).process().id();
    let disk = FaultyDisk::under(process, DiskFault::Failing).await;
    let jobs = launch_until_it_fails(&impatient(&cluster), "failing", &answered).await;
    assert_eq!(jobs, 0, "what was not synced was answered");
    let exit = cluster.ended(1).await;
    drop(disk);
    assert!(!exit.status.success(), "{}", exit.status);
    assert!(
        exit.output.contains("Input/output error"),
        "{}",
        exit.output
    );

    must_be_whole(&cluster).await;
    cluster.start_node(1).await;
    cluster.leader().await;
    must_have(&cluster, "before", 1).await;
    launch_one(&cluster, "after").await;
}

/// Durable before answered, seen from outside.
#[tokio::test]
async fn no_launch_is_answered_before_its_sync_has_ended() {
    const DELAY: Duration = Duration::from_millis(400);
    let cluster = Cluster::of(1).await;
    define(&cluster).await;
    let process = cluster.node(1).process().id();
    let disk = FaultyDisk::under(process, DiskFault::Slow(DELAY)).await;
    for number in 0..3 {
        let sent = Instant::now();
        launch_one(&cluster, &format!("slow-{number}")).await;
        assert!(
            sent.elapsed() >= DELAY,
            "answered after {:?}",
            sent.elapsed()
        );
    }
    disk.mend().await;
    launch_one(&cluster, "quick").await;
}

/// A follower whose folder is put back to what it was some entries ago lacks what it had
/// acknowledged. The leader says so, tells it, and goes on with the others. The follower ends with the
/// reason, and does not start in that folder again, whoever leads.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_backup_of_a_follower_is_refused_and_costs_nothing_that_was_answered() {
    let mut cluster = Cluster::start().await;
    define(&cluster).await;
    launch_one(&cluster, "before-0").await;
    let follower = cluster.follower().await;
    let data = cluster.node(follower).data.clone();
    let backup = cluster.folder().join("backup");
    cluster.stop(follower).await;
    copy_folder(&data, &backup);
    cluster.start_node(follower).await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        launch_one(&cluster, &format!("meanwhile-{number}")).await;
    }
    cluster.stop(follower).await;
    fs::remove_dir_all(&data).expect("its folder");
    copy_folder(&backup, &data);
    let must_be_refused = async |cluster: &Cluster| {
        let process = Process::start(
            "put-back",
            cluster.serve_command(follower),
            cluster.folder(),
        );
        let exit = process.ended(DEADLINE).await;
        assert_eq!(exit.status.code(), Some(1), "{}", exit.output);
        let folder = data.display().to_string();
        for part in [
            &*folder,
            "was rolled back",
            "with an empty data directory and a new",
        ] {
            assert!(exit.output.contains(part), "no {part}: {}", exit.output);
        }
    };
    must_be_refused(&cluster).await;
    let said = cluster.node(leader).process().output();
    assert!(
        said.contains(&format!("node {follower} is missing entry"))
            && said.contains("with an empty data directory and a new node id"),
        "{said}"
    );
    launch_one(&cluster, "after-0").await;
    let view = cluster.view(leader).await.expect("the leader goes on");
    assert_eq!(view.leader, Some(leader), "{view:?}");

    // Nobody is left who knows: it keeps itself out, and gives its vote to nobody.
    cluster.kill(leader).await;
    must_be_refused(&cluster).await;
    cluster.start_node(leader).await;
    must_have(&cluster, "before", 1).await;
    must_have(&cluster, "meanwhile", 20).await;
    must_have(&cluster, "after", 1).await;
}

/// The log's files, the oldest first.
fn log_files(data: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data.join("log")).expect("the log");
    let paths = entries.map(|entry| entry.expect("listed").path());
    let is_log = |path: &PathBuf| path.extension().is_some_and(|end| end == "wal");
    let mut files: Vec<PathBuf> = paths.filter(is_log).collect();
    files.sort();
    files
}

/// F23: power loss left a store that would not open, or opened wrong.
///
/// All nodes lose power. One has a torn tail: it is repaired. One has a flipped bit further up: it
/// refuses with the file's name, and votes for nobody, so that the first stays without a leader.
/// With the third all goes on, and no confirmed start is lost.
#[tokio::test(flavor = "multi_thread")]
async fn f23_torn_tails_are_repaired_and_other_damage_votes_for_nobody() {
    const JOBS: u64 = 20;
    let mut cluster = Cluster::start().await;
    cluster.define_event("hold", json!({})).await;
    let api = cluster.api(cluster.leader().await);
    for number in 0..JOBS {
        let job = format!("job-{number}");
        assert_eq!(api.launch_by_caller(&job, "hold").await.status, 201);
        api.must_say(&job, "started", &json!({"attempt": 1})).await;
    }
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    let spoil = |node: u64, spoil: &dyn Fn(&mut Vec<u8>)| {
        let file = log_files(&cluster.node(node).data).pop();
        let file = file.expect("a file of the log");
        let mut bytes = fs::read(&file).expect("the log");
        spoil(&mut bytes);
        fs::write(&file, bytes).expect("the log");
        file
    };
    spoil(1, &|bytes| bytes.truncate(bytes.len() - 3));
    let damaged = spoil(2, &|bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x40;
    });

    cluster.start_node(1).await;
    let exit = Process::start("damaged", cluster.serve_command(2), cluster.folder());
    let exit = exit.ended(DEADLINE).await;
    assert!(!exit.status.success(), "{}", exit.output);
    let damaged = damaged.display().to_string();
    assert!(exit.output.contains(&damaged), "{}", exit.output);
    // Two would be a majority; what is asked of the first shows that there is none.
    let alone = cluster.api(1).get("/v1/jobs/job-0").await;
    assert_eq!(alone.status, 503, "{}", alone.json);
    let view = cluster.view(1).await.expect("it answers");
    assert_eq!((view.leader, view.has_quorum), (None, false));

    cluster.start_node(3).await;
    cluster.leader().await;
    let api = cluster.api(1);
    for number in 0..JOBS {
        assert_eq!(api.standing(&format!("job-{number}")).await, "active#1");
    }
    assert_eq!(api.launch_by_caller("after", "hold").await.status, 201);
}

/// F24: with a disk that was full or hung, the leader stayed the leader and did nothing.
///
/// Launches go on through the others. Who has no space says so and ends; after space is back a plain
/// restart suffices. Whose disk hangs does not hold the others up, and goes on when it does no more.
#[tokio::test(flavor = "multi_thread")]
async fn f24_a_leader_whose_disk_is_full_or_hangs_holds_nobody_up() {
    const HANGS: Duration = Duration::from_secs(60);
    let folder = tempfile::tempdir().expect("a folder");
    let disks: Vec<SmallDisk> = (1..=3)
        .map(|node| SmallDisk::mount(&folder.path().join(format!("node-{node}")), DISK_BYTES))
        .collect();
    let mut cluster = Cluster::start_in(folder, ClusterOptions::default()).await;
    define(&cluster).await;
    let client = cluster.client();

    let leader = cluster.leader().await;
    let disk = &disks[usize::try_from(leader).expect("a small id") - 1];
    disk.fill();
    let mut full = 0;
    wait_for(
        "what is left of the disk is used up",
        DEADLINE,
        async || {
            for _ in 0..10 {
                let launched = client.launch(waiting(format!("full-{full}"))).await;
                launched.expect("a launch goes on");
                full += 1;
            }
            cluster.view(leader).await.is_none().then_some(())
        },
    )
    .await;
    let exit = cluster.ended(leader).await;
    assert!(!exit.status.success(), "{}", exit.status);
    let said = &exit.output;
    assert!(said.contains("No space left on device"), "{said}");
    disk.widen();
    cluster.start_node(leader).await;
    must_have(&cluster, "full", full).await;

    let leader = cluster.leader().await;
    let process = cluster.node(leader).process().id();
    let disk = FaultyDisk::under(process, DiskFault::Slow(HANGS)).await;
    let begun = Instant::now();
    for number in 0..10 {
        let launched = client.launch(waiting(format!("hung-{number}"))).await;
        launched.expect("a launch goes on");
    }
    assert!(begun.elapsed() < HANGS / 2, "after {:?}", begun.elapsed());
    // It stands in its sync until the tracer goes.
    disk.mend().await;
    must_have(&cluster, "hung", 10).await;
    cluster.leader().await;
    launch_one(&cluster, "after").await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    drop(disks);
}
