//! Measures how much building and sending a large snapshot delays submissions.
//!
//! `cargo run --profile dist -p fermata-bench --example snapshot [JOBS [MEMBERS]]` fills an in-process
//! cluster (default 1 node) with waiting jobs (default 1,000,000). It submits continuously while
//! every node builds a snapshot, and while a new node joins and receives it. It prints apply gaps
//! and submission latency before, during and after, and the snapshot's duration. It fails if a gap
//! during the build exceeds [`GAP_MS_MAX`], if p99 latency grows [`SLOWER_MAX`] times, or if there
//! is an election.
//!
//! Gaps include the observer thread's wake-up delay, so a busy machine inflates them; the `before`
//! line is the baseline. Unlike real nodes, these share CPUs and a disk.

use fermata_calendar::Zone;
use fermata_pool::command::{Command, Event, JobRequest};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_replica::{
    Config, FORMAT_LATEST, Leadership, ProposeError, Replica, SnapshotTaken, Start, Timers,
    UpgradePolicy, environment::Environment,
};
use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The longest gap that is allowed between two applied entries.
const GAP_MS_MAX: u128 = 20;
/// How many times longer than before the 99th percentile of submissions may be, and does not reach.
const SLOWER_MAX: f64 = 5.0;
/// Who submits, one job after the other, while the snapshot is built.
const PROPOSERS: u64 = 64;
/// Jobs that are submitted at a time while the cluster is filled.
const JOBS_PER_CALL: u64 = 1_000;
/// How long the gaps are looked at before the snapshot, and after it.
const AROUND: Duration = Duration::from_secs(4);

type Fallible<T> = Result<T, Box<dyn Error>>;

/// An event whose jobs wait behind one that never ends.
fn event() -> Command {
    let limits = [
        LimitKind::Job(JobLimit {
            amount: 1,
            ..JobLimit::default()
        }),
        LimitKind::Queue(QueueLimit { amount: 10_000_000 }),
    ];
    let limits = limits.map(|kind| Limit {
        enabled: true,
        kind,
    });
    Command::PutEvent {
        event: Box::new(Event {
            id: "held".into(),
            enabled: true,
            limits: limits.into(),
            ..Event::default()
        }),
        if_revision: None,
    }
}

/// Ids are as long as those that a node gives.
fn submit(number: u64) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: format!("01890a5d-ac96-774b-bcce-{number:012}").into(),
        event: Some("held".into()),
        ..JobRequest::default()
    }))
}

async fn open(node: u64, directory: &TempDir, start: Start) -> Fallible<Replica> {
    let config = Config {
        node,
        data: directory.path().to_path_buf(),
        peer_listen: "127.0.0.1:0".parse()?,
        peer_advertise: "127.0.0.1:0".to_owned(),
        client_url: String::new(),
        time_zone: Zone::built_in("UTC")?,
        timers: Timers::FAST,
        bootstrap_expect: None,
        upgrade: UpgradePolicy::Automatic,
        start,
        format_max: FORMAT_LATEST,
    };
    Ok(Replica::open(config, Environment::machine()).await?)
}

/// Waits for something that a member comes to by itself.
async fn until(mut there: impl FnMut() -> bool) {
    while !there() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn leads(replica: &Replica) -> bool {
    matches!(*replica.leadership().borrow(), Leadership::Leader { .. })
}

/// The members, the leader first.
async fn cluster(directories: &[TempDir]) -> Fallible<Vec<Replica>> {
    let mut replicas = Vec::new();
    for (node, directory) in (1..).zip(directories) {
        let start = match replicas.first() {
            None => Start::Bootstrap,
            Some(first) => Start::Join {
                peers: vec![Replica::peer_address(first).to_string()],
            },
        };
        replicas.push(open(node, directory, start).await?);
        let all_vote = |replica: &Replica| {
            let status = replica.status();
            let voters = status.members.iter().filter(|member| member.voter);
            voters.count() as u64 == node && !status.changing
        };
        until(|| replicas.iter().all(all_vote) && leads(&replicas[0])).await;
    }
    Ok(replicas)
}

/// When each entry was applied, as seen by a thread that does nothing else.
struct Watch {
    stop: watch::Sender<bool>,
    thread: JoinHandle<Vec<Instant>>,
}

impl Watch {
    fn begin(replica: &Replica) -> Fallible<Watch> {
        let mut applied = replica.applied();
        let (stop, mut stopped) = watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        let looking = async move {
            let mut seen = Vec::new();
            loop {
                tokio::select! {
                    _ = applied.changed() => seen.push(Instant::now()),
                    _ = stopped.changed() => return seen,
                }
            }
        };
        let thread = std::thread::spawn(move || runtime.block_on(looking));
        Ok(Watch { stop, thread })
    }

    fn end(self) -> Vec<Instant> {
        self.stop.send_replace(true);
        self.thread.join().unwrap_or_default()
    }
}

/// The gaps that end within a span, in order of length.
fn gaps(applied: &[Instant], from: Instant, to: Instant) -> Vec<Duration> {
    let pairs = applied.windows(2);
    let ends_within = pairs.filter(|pair| from < pair[1] && pair[0] < to);
    let mut gaps: Vec<Duration> = ends_within.map(|pair| pair[1] - pair[0]).collect();
    gaps.sort_unstable();
    gaps
}

/// Prints a line about a span, and answers its longest gap.
fn tell(span: &str, applied: &[Instant], from: Instant, to: Instant) -> Duration {
    let gaps = gaps(applied, from, to);
    let longest = gaps.last().copied().unwrap_or_default();
    let mut pairs = applied.windows(2);
    let at = pairs.rfind(|pair| pair[1] - pair[0] == longest);
    let began = at.map_or(Duration::ZERO, |pair| {
        pair[0].saturating_duration_since(from)
    });
    let typical = gaps.get(gaps.len() / 2).copied().unwrap_or_default();
    let rare = gaps.get(gaps.len() * 999 / 1_000).copied();
    println!(
        "{span:<24} {:>7.1} s {:>9} {:>9.2} {:>9.2} {:>9.2} {:>7.1} s",
        (to - from).as_secs_f64(),
        gaps.len(),
        ms(typical),
        ms(rare.unwrap_or_default()),
        ms(longest),
        began.as_secs_f64(),
    );
    longest
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1_000.0
}

/// Submits until told to stop; answers each submission.
fn submit_on(
    leader: &Replica,
    from: u64,
    stop: &Arc<AtomicBool>,
) -> JoinSet<Submitted<Vec<Taken>>> {
    let mut working = JoinSet::new();
    for proposer in 0..PROPOSERS {
        let (leader, stop) = (leader.clone(), Arc::clone(stop));
        working.spawn(async move {
            let mut answered = Vec::new();
            for number in (from + proposer..).step_by(PROPOSERS as usize) {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let asked = Instant::now();
                leader.propose(submit(number)).await?;
                answered.push(Taken {
                    at: Instant::now(),
                    time: asked.elapsed(),
                });
            }
            Ok(answered)
        });
    }
    working
}

/// A submission that was answered.
struct Taken {
    at: Instant,
    time: Duration,
}

/// Prints a line about the submissions that were answered within a span, and answers the time within
/// which 99 of 100 were.
fn tell_starts(span: &str, submissions: &[Taken], from: Instant, to: Instant) -> Duration {
    let within = submissions.iter().filter(|it| from < it.at && it.at <= to);
    let mut times: Vec<Duration> = within.map(|it| it.time).collect();
    times.sort_unstable();
    let of = |share: usize| times.get(times.len() * share / 100).copied();
    let [median, rare] = [50, 99].map(|share| of(share).unwrap_or_default());
    println!(
        "{span:<24} {:>7.1} s {:>9} {:>9.2} {:>9.2} {:>9.2}",
        (to - from).as_secs_f64(),
        times.len(),
        ms(median),
        ms(rare),
        ms(times.last().copied().unwrap_or_default()),
    );
    rare
}

type Submitted<T> = Result<T, ProposeError>;

async fn fill(leader: &Replica, jobs: u64) -> Fallible<()> {
    let begun = Instant::now();
    leader.propose(event()).await?;
    for from in (0..jobs).step_by(JOBS_PER_CALL as usize) {
        let numbers = from..jobs.min(from + JOBS_PER_CALL);
        leader.propose_all(numbers.map(submit).collect()).await?;
    }
    let per_second = jobs as f64 / begun.elapsed().as_secs_f64();
    println!("{jobs} jobs wait; they were launched at {per_second:.0} per second");
    Ok(())
}

/// All members take a snapshot at once; answers the leader's.
async fn take_snapshots(replicas: &[Replica]) -> Fallible<SnapshotTaken> {
    let mut taking = JoinSet::new();
    for replica in replicas.iter().skip(1) {
        let replica = replica.clone();
        taking.spawn(async move { replica.take_snapshot().await });
    }
    let taken = replicas[0].take_snapshot().await?;
    while let Some(others) = taking.join_next().await {
        others??;
    }
    Ok(taken)
}

/// One member more, which is sent the snapshot, and is waited for until it votes.
async fn join(replicas: &[Replica], directory: &TempDir) -> Fallible<Replica> {
    let peers = replicas.iter().map(|it| it.peer_address().to_string());
    let start = Start::Join {
        peers: peers.collect(),
    };
    let node = replicas.len() as u64 + 1;
    let joined = open(node, directory, start).await?;
    until(|| {
        let status = joined.status();
        let mut members = status.members.iter();
        members.any(|it| it.member.node == node && it.voter) && !status.changing
    })
    .await;
    Ok(joined)
}

async fn run(jobs: u64, members: usize) -> Fallible<bool> {
    let directories = (0..=members).map(|_| TempDir::new());
    let directories = directories.collect::<Result<Vec<TempDir>, _>>()?;
    let replicas = cluster(&directories[..members]).await?;
    let leader = &replicas[0];
    fill(leader, jobs).await?;
    // What was begun by itself meanwhile is not what is measured.
    take_snapshots(&replicas).await?;

    let term = leader.status().term;
    let watch = Watch::begin(leader)?;
    let stop = Arc::new(AtomicBool::new(false));
    let begun = Instant::now();
    let mut submitting = submit_on(leader, jobs, &stop);
    tokio::time::sleep(AROUND).await;
    let before = Instant::now();
    let taken = take_snapshots(&replicas).await?;
    let built = Instant::now();
    tokio::time::sleep(AROUND).await;
    let joins = Instant::now();
    let joined = join(&replicas, &directories[members]).await?;
    let votes = Instant::now();
    tokio::time::sleep(AROUND).await;
    let ended = Instant::now();
    let applied = watch.end();
    stop.store(true, Ordering::Relaxed);
    let mut submissions = Vec::new();
    while let Some(answered) = submitting.join_next().await {
        submissions.extend(answered??);
    }
    let elections = leader.status().term - term;
    let sent = joined.status().snapshot;

    let submitted = submissions.len();
    println!("{submitted} more were launched meanwhile, by {PROPOSERS} at a time");
    let head = |what, count, rare, last| {
        println!(
            "{what:<24} {:>9} {count:>9} {:>9} {rare:>9} {:>9}{last}",
            "time", "p50 ms", "most ms"
        );
    };
    head("gaps between entries", "entries", "p99.9 ms", "  began at");
    let spans = [
        ("before", begun, before),
        ("while it was built", before, built),
        ("after", built, joins),
        ("while it was sent", joins, votes),
        ("when the new one votes", votes, ended),
    ];
    let longest = spans.map(|(span, from, to)| tell(span, &applied, from, to));
    head("launches", "launches", "p99 ms", "");
    let rare = spans.map(|(span, from, to)| tell_starts(span, &submissions, from, to));
    println!(
        "the snapshot: {:.1} MiB in {:.2} s, {} bytes for each waiting job; the new member's covers \
         entry {} of {}",
        taken.bytes as f64 / f64::from(1 << 20),
        (built - before).as_secs_f64(),
        taken.bytes / jobs,
        sent.unwrap_or_default(),
        taken.index,
    );
    for replica in [&joined].into_iter().chain(replicas.iter().rev()) {
        replica.shutdown().await?;
    }

    let slower = |span: usize| rare[span].as_secs_f64() / rare[0].as_secs_f64();
    let verdicts = [
        (
            format!(
                "longest gap {:.2} ms, at most {GAP_MS_MAX} allowed",
                ms(longest[1])
            ),
            longest[1].as_millis() < GAP_MS_MAX,
        ),
        (
            format!(
                "99th percentile of launches: {:.1} times as long while it was built, {:.1} while it \
                 was sent, less than {SLOWER_MAX} allowed",
                slower(1),
                slower(3)
            ),
            slower(1) < SLOWER_MAX && slower(3) < SLOWER_MAX,
        ),
        (
            format!("elections: {elections}, none allowed"),
            elections == 0,
        ),
        (
            "the new member was sent the snapshot".to_owned(),
            sent >= Some(taken.index),
        ),
    ];
    for (what, holds) in &verdicts {
        let word = if *holds { "holds" } else { "DOES NOT HOLD" };
        println!("{what}: {word}");
    }
    Ok(verdicts.iter().all(|(_, holds)| *holds))
}

#[tokio::main]
async fn main() -> Fallible<ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let jobs = arguments.next().map_or(Ok(1_000_000), |it| it.parse())?;
    let members = arguments.next().map_or(Ok(1), |it| it.parse())?;
    let holds = run(jobs, members).await?;
    Ok(if holds {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
