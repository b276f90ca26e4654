//! `fermata exec` keeps its concurrency limit while holders and nodes are killed or paused.
//!
//! Each command logs a timestamp every 20 ms until it is told to stop. The limit is checked against
//! those logs, not against the cluster's counters.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use fermata_api::jobs::JobState;
use fermata_e2e::{Cluster, DEADLINE, Process, wait_for};
use serde_json::json;
use tokio::process::Command;

const POOL: &str = "cap:crm";
/// Long enough for a change of leader on a busy machine.
const LEASE_S: u64 = 6;

/// Starts `fermata exec` commands that log when they run.
struct Shells<'a> {
    cluster: &'a Cluster,
    max: usize,
    lease_s: u64,
}

impl Shells<'_> {
    fn file(&self, name: &str, kind: &str) -> PathBuf {
        self.cluster.directory().join(format!("{name}.{kind}"))
    }

    fn start(&self, name: &str) -> Process {
        let [run, stop, pid] = ["run", "stop", "pid"].map(|kind| self.file(name, kind));
        let script = format!(
            "echo $$ > {}; while [ ! -e {} ]; do date +%s%N >> {}; sleep 0.02; done",
            pid.display(),
            stop.display(),
            run.display()
        );
        let mut command = Command::new(fermata_e2e::binary());
        command
            .args(["exec", "--key", "crm", "--grace-s", "0"])
            .args(["--max", &self.max.to_string()])
            .args(["--lease-s", &self.lease_s.to_string()])
            .args(["--url", &self.cluster.urls().join(",")])
            .args(["--log", "info", "--", "sh", "-c", &script]);
        Process::start(name, command, self.cluster.directory())
    }

    /// The timestamps that the command has logged.
    fn timestamps(&self, name: &str) -> Vec<u64> {
        let text = fs::read_to_string(self.file(name, "run")).unwrap_or_default();
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        whole.lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Waits until the command logs another timestamp.
    async fn wait_until_running(&self, name: &str) {
        let before = self.timestamps(name).len();
        wait_for(&format!("{name} runs"), DEADLINE, async || {
            (self.timestamps(name).len() > before).then_some(())
        })
        .await;
    }

    /// Waits until `count` jobs are queued.
    async fn wait_for_queue(&self, count: u64) {
        let client = self.cluster.client();
        wait_for(&format!("{count} jobs are queued"), DEADLINE, async || {
            let pool = client.get_pool(POOL).await.ok()?;
            (pool.waiting == count).then_some(())
        })
        .await;
    }

    /// Waits until the command has exited.
    async fn wait_until_exited(&self, name: &str) {
        let pid = fs::read_to_string(self.file(name, "pid")).expect("a pid file");
        let stat = format!("/proc/{}/stat", pid.trim());
        wait_for(
            &format!("the command of {name} has exited"),
            DEADLINE,
            async || {
                let stat = fs::read_to_string(&stat).unwrap_or_default();
                let exists = stat.rsplit(") ").next().is_some_and(|s| !s.is_empty());
                let is_zombie = stat.rsplit(") ").next().is_some_and(|s| s.starts_with('Z'));
                (!exists || is_zombie).then_some(())
            },
        )
        .await;
    }

    /// Tells the command to stop, and returns the exit code.
    async fn ends(&self, name: &str, shell: Process) -> Option<i32> {
        fs::write(self.file(name, "stop"), "").expect("a writable directory");
        shell.wait_for_exit(DEADLINE).await.status.code()
    }

    /// Checks the commands' logs against the limit.
    fn assert_limit_held(&self, names: &[&str]) {
        let mut steps = Vec::new();
        for name in names {
            let timestamps = self.timestamps(name);
            let ends = timestamps.first().copied().zip(timestamps.last().copied());
            let (first, last) = ends.unwrap_or_else(|| panic!("{name} never ran"));
            steps.push((first, 1));
            steps.push((last, -1));
        }
        steps.sort_unstable();
        let mut running = 0;
        for (at, change) in steps {
            running += change;
            assert!(
                running <= i32::try_from(self.max).expect("a small limit"),
                "{running} at once at {at} ns"
            );
        }
    }

    async fn running(&self) -> u64 {
        let pool = self.cluster.client().get_pool(POOL).await;
        pool.map_or(0, |pool| pool.running)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limit_holds_through_kills_pauses_and_failover() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let shells = Shells {
        cluster: &cluster,
        max: 2,
        lease_s: LEASE_S,
    };
    let one = shells.start("one");
    shells.wait_until_running("one").await;
    let two = shells.start("two");
    shells.wait_until_running("two").await;
    let three = shells.start("three");
    shells.wait_for_queue(1).await;

    one.kill().await;
    shells.wait_until_exited("one").await;
    shells.wait_until_running("three").await;

    let four = shells.start("four");
    shells.wait_for_queue(1).await;
    two.pause();
    shells.wait_until_running("four").await;
    shells.wait_until_exited("two").await;
    two.resume();
    let two = two.wait_for_exit(DEADLINE).await;
    assert_eq!(two.status.code(), Some(76), "{}", two.output);

    let five = shells.start("five");
    shells.wait_for_queue(1).await;
    cluster.kill(leader).await;
    cluster.leader().await;
    let shells = Shells {
        cluster: &cluster,
        max: 2,
        lease_s: LEASE_S,
    };
    shells.wait_for_queue(1).await;
    for name in ["three", "four"] {
        shells.wait_until_running(name).await;
    }
    assert_eq!(shells.ends("three", three).await, Some(0));
    shells.wait_until_running("five").await;
    assert_eq!(shells.running().await, 2);
    assert_eq!(shells.ends("four", four).await, Some(0));
    assert_eq!(shells.ends("five", five).await, Some(0));
    assert_eq!(shells.running().await, 0);
    shells.assert_limit_held(&["one", "two", "three", "four", "five"]);

    // No slot has leaked.
    let six = shells.start("six");
    let seven = shells.start("seven");
    shells.wait_until_running("six").await;
    shells.wait_until_running("seven").await;
    assert_eq!(shells.ends("six", six).await, Some(0));
    assert_eq!(shells.ends("seven", seven).await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_stops_the_holder_and_keeps_the_waiter() {
    let mut cluster = Cluster::with_nodes(1).await;
    let shells = Shells {
        cluster: &cluster,
        max: 1,
        lease_s: 3,
    };
    let holder = shells.start("holder");
    shells.wait_until_running("holder").await;
    let waiter = shells.start("waiter");
    shells.wait_for_queue(1).await;
    let queued = job_in(JobState::Queued, &cluster).await;

    cluster.kill(1).await;
    let dead = Instant::now();
    let holder = holder.wait_for_exit(DEADLINE).await;
    let took = dead.elapsed();
    assert_eq!(holder.status.code(), Some(76), "{}", holder.output);
    // The command stops before the lease expires, and reporting that is tried for one second.
    assert!(took < Duration::from_secs(6), "{took:?}: {}", holder.output);

    cluster.start_node(1).await;
    let shells = Shells {
        cluster: &cluster,
        max: 1,
        lease_s: 3,
    };
    shells.wait_until_running("waiter").await;
    let running = cluster.client().get_job(&queued).await.expect("the job");
    assert_eq!(
        running.state,
        JobState::Active,
        "the waiter must keep its job"
    );
    assert_eq!(shells.ends("waiter", waiter).await, Some(0));
    shells.assert_limit_held(&["holder", "waiter"]);
    assert_eq!(shells.running().await, 0);
}

/// A node does not count its own pause against a waiter's lease.
#[tokio::test(flavor = "multi_thread")]
async fn node_pause_does_not_expire_waiters() {
    let cluster = Cluster::with_nodes(1).await;
    let shells = |lease_s| Shells {
        cluster: &cluster,
        max: 1,
        lease_s,
    };
    // The holder's exit shows that the pause outlasted the waiter's shorter lease.
    let long = shells(9);
    let holder = long.start("holder");
    long.wait_until_running("holder").await;
    let short = shells(3);
    let waiter = short.start("waiter");
    short.wait_for_queue(1).await;
    let queued = job_in(JobState::Queued, &cluster).await;
    let held = job_in(JobState::Active, &cluster).await;

    let node = cluster.node(1).process();
    node.pause();
    let holder = holder.wait_for_exit(DEADLINE).await;
    assert_eq!(holder.status.code(), Some(76), "{}", holder.output);
    node.resume();
    // The holder's own report may have been lost.
    let ended = json!({"attempt": 1, "code": 76});
    cluster
        .api(1)
        .must_post_job(&held, "completed", &ended)
        .await;
    short.wait_until_running("waiter").await;
    let running = cluster.client().get_job(&queued).await.expect("the job");
    assert_eq!(
        running.state,
        JobState::Active,
        "the waiter must keep its job"
    );
    assert_eq!(short.ends("waiter", waiter).await, Some(0));
}

/// The id of the first job in this state.
async fn job_in(state: JobState, cluster: &Cluster) -> String {
    let page = cluster.client().list_jobs().state(state).send().await;
    let page = page.expect("a list");
    page.items
        .into_iter()
        .next()
        .expect("a job in this state")
        .id
}
