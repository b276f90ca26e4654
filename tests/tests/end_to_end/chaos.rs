//! One round of each scenario of `scripts/chaos`, with load and an audit.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use fermata_e2e::{ChaosOptions, ChaosReport, FaultScenario, NetworkScenario, chaos, secure_chaos};

async fn check(
    scenario: FaultScenario,
    run: impl AsyncFnOnce(FaultScenario, ChaosOptions) -> ChaosReport,
) {
    let seed = fermata_e2e::seed();
    let options = ChaosOptions {
        rounds_min: 1,
        duration: Duration::ZERO,
        seed,
    };
    let report = run(scenario, options).await;
    println!("{report}");
    assert!(report.holds(), "seed {seed}: {report}");
    assert!(report.audit.counts.ends > 0, "{report}");
    assert!(report.audit.counts.operations > 0, "{report}");
    assert_eq!(report.audit.counts.undecided, 0, "{report}");
    assert!(!report.injected.is_empty(), "{report}");
}

/// One test per scenario, so that they run in parallel.
macro_rules! scenarios {
    ($($(#[$attribute:meta])* $test:ident: $scenario:ident,)*) => {
        $(#[tokio::test(flavor = "multi_thread")]
        $(#[$attribute])*
        async fn $test() {
            check(FaultScenario::$scenario, chaos).await;
        })*

        #[test]
        fn every_scenario_has_a_test() {
            assert_eq!(FaultScenario::ALL, [$(FaultScenario::$scenario),*]);
        }
    };
}

scenarios! {
    kill_leader: KillLeader,
    kill_follower: KillFollower,
    kill_all: KillAll,
    pause_leader: PauseLeader,
    #[ignore = "needs root and ip"]
    cut_leader: CutLeader,
    #[ignore = "needs root and ip"]
    cut_follower: CutFollower,
    #[ignore = "needs root and ip"]
    cut_one_way: CutOneWay,
    #[ignore = "needs root and ip"]
    cut_inbound: CutInbound,
    #[ignore = "needs faketime"]
    clock_steps: ClockSteps,
    #[ignore = "needs faketime"]
    wrong_date: WrongDate,
    #[ignore = "needs root and strace"]
    slow_disk: SlowDisk,
    #[ignore = "needs root and strace"]
    slow_leader_disk: SlowLeaderDisk,
    #[ignore = "needs root and strace"]
    hung_disk: HungDisk,
    #[ignore = "needs root and mount"]
    full_disk: FullDisk,
    #[ignore = "needs root and mount"]
    all_disks_full: AllDisksFull,
    power_cut: PowerCut,
    replace_disks: ReplaceDisks,
    rolling_restart: RollingRestart,
    move_leadership: MoveLeadership,
    kill_worker: KillWorker,
    #[ignore = "needs root and ip"]
    cut_worker: CutWorker,
    pause_worker: PauseWorker,
    kill_at_due_time: KillAtDueTime,
}

#[tokio::test(flavor = "multi_thread")]
async fn kill_leader_with_keys_and_tls() {
    check(FaultScenario::KillLeader, secure_chaos).await;
}

#[test]
fn every_scenario_has_a_script() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/chaos");
    let files = std::fs::read_dir(directory).expect("the scripts directory");
    let files = files.map(|file| file.expect("a directory entry").file_name().into_string());
    let files: BTreeSet<String> = files.map(|name| name.expect("UTF-8")).collect();
    let mut scenarios = FaultScenario::ALL.map(FaultScenario::name).to_vec();
    scenarios.extend(NetworkScenario::ALL.iter().map(|it| it.name()));
    let expected = scenarios.iter().chain(&["all", "run", "scenarios.tsv"]);
    assert_eq!(files, expected.map(|name| (*name).to_owned()).collect());
}

#[test]
fn help_and_manual_list_every_scenario() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/chaos/kill-leader");
    let mut help = std::process::Command::new(script);
    // Any build would fail.
    help.arg("--help").env("RUSTC", "false");
    let help = String::from_utf8(help.output().expect("bash").stdout).expect("UTF-8");
    let manual = include_str!("../../../docs/failover.md");
    let faults = FaultScenario::ALL.map(|fault| (fault.name(), !fault.needs().is_empty()));
    let networks = NetworkScenario::ALL
        .iter()
        .map(|network| (network.name(), true));
    for (name, has_requirements) in faults.into_iter().chain(networks) {
        let line = help
            .lines()
            .find(|line| line.starts_with(&format!("  {name} ")));
        assert_eq!(
            line.map(|line| line.ends_with(']')),
            Some(has_requirements),
            "{name}"
        );
        assert!(manual.contains(&format!("| `{name}` |")), "{name}");
    }
}
