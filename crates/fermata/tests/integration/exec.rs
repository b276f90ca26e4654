//! `fermata exec`: exit codes, signals, environment and process cleanup.

use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use fermata_api::limits::{QueueLimit, RetryLimit};
use fermata_api::settings::Settings;
use rustix::process::Signal;
use serde_json::json;

use crate::harness::{
    Cluster, Outcome, Process, capture, fermata, fermata_after, is_alive, isolated, kill, run,
    wait_for, wait_for_exit, wait_for_line,
};

/// Arguments for a concurrency limit of 1 on the key `k`.
const ONE: [&str; 5] = ["exec", "--key", "k", "--max", "1"];

/// Runs a shell script under a concurrency limit of 1.
fn exec(cluster: &Cluster, more: &[&str], script: &str) -> Outcome {
    cluster.run(&[&ONE[..], more, &["--", "sh", "-c", script]].concat())
}

/// Starts the script and waits until it calls `ready`, which writes its pid.
fn start(cluster: &Cluster, name: &str, more: &[&str], script: &str) -> (Process, String) {
    let pids = cluster.path(&format!("{name}.pid"));
    let script = format!("ready() {{ echo $$ > {}; }}; {script}", pids.display());
    let mut command = cluster.client();
    command
        .args(ONE)
        .args(more)
        .args(["--", "sh", "-c", &script]);
    let process = Process::start(&mut command, cluster.path(&format!("{name}.log")));
    (process, wait_for_line(&pids))
}

fn wait_for_free_slot(cluster: &Cluster) {
    wait_for("a free pool", || {
        let pools = cluster.json(&["pool", "list"]);
        let mut pools = pools["items"].as_array().into_iter().flatten();
        let is_taken = pools.any(|pool| pool["id"] == "cap:k" && pool["running"] != 0);
        (!is_taken).then_some(())
    });
}

#[test]
pub(crate) fn command_inherits_stdio_and_returns_its_exit_code() {
    let cluster = Cluster::start();
    let mut command = cluster.client();
    command.args(ONE).args(["--", "sh", "-c"]);
    command.arg("cat; echo \"$FERMATA_PERMIT $FERMATA_PERMIT_INDEX\" >&2; exit 42");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command
        .stderr(Stdio::piped())
        .spawn()
        .expect("a running process");
    let mut input = child.stdin.take().expect("a pipe");
    input.write_all(b"passed through\n").expect("a write");
    drop(input);
    let outcome = Outcome::from(child.wait_with_output().expect("an exit status"))
        .assert_exit(42, "passed through");
    assert_eq!(outcome.stdout, "passed through\n");
    let (job, index) = outcome
        .stderr
        .trim_end()
        .split_once(' ')
        .expect("two words");
    let shown = cluster.json(&["job", "show", job]);
    assert_eq!(
        (&shown["state"], &shown["code"]),
        (&"complete".into(), &42.into())
    );
    assert_eq!(
        (&shown["pool"], &shown["executor"]),
        (&"cap:k".into(), &"caller".into())
    );
    assert_eq!(shown["params"]["program"], "sh");
    let place = &shown["start_index"];
    assert_eq!(index, format!("{}.{}", place["index"], place["ordinal"]));
}

#[test]
pub(crate) fn exit_codes_match_the_help() {
    let cluster = Cluster::start();
    let file = cluster.file("plain", "not executable");
    exec(&cluster, &[], "true").assert_exit(0, "");
    exec(&cluster, &[], "kill -9 $$").assert_exit(137, "");
    let of = |argv: &[&str]| cluster.run(&[&ONE[..], &["--"], argv].concat());
    of(&["/nowhere/program"]).assert_exit(127, "/nowhere/program");
    of(&["nocmd"]).assert_exit(127, "\"nocmd\": command not found in PATH");
    of(&[&file]).assert_exit(126, "plain");
    let refused = ["exec", "--key", "k", "--rate", "5/7", "--align", "local"];
    let outcome = cluster.run(&[&refused[..], &["--", "echo", "ran"]].concat());
    let outcome = outcome.assert_exit(125, "invalid limits[0].window: got 7");
    assert_eq!(outcome.stdout, "");
    run(&["exec", "--key", "k", "--", "true"]).assert_exit(2, "--max");
    run(&["exec", "--max", "1", "--", "true"]).assert_exit(2, "--key");
    run(&[&ONE[..], &["--skip", "--wait", "1m", "--", "true"]].concat()).assert_exit(2, "--wait");
    run(&[&ONE[..], &["--style", "sliding", "--", "true"]].concat()).assert_exit(2, "--rate");
    run(&["exec", "--key", "k", "--rate", "5", "--", "true"]).assert_exit(2, "100/60");
}

/// Without file descriptors, libraries panic and the cluster appears unreachable.
#[test]
fn low_open_file_limit_is_reported_before_running() {
    let cluster = Cluster::start();
    let after = |limit, executing: &[&str]| {
        let mut command = fermata_after(limit);
        command.env("FERMATA_URL", &cluster.node.url);
        let outcome = capture(
            command
                .args(executing)
                .args(["--", "sh", "-c", "ulimit -n"]),
        );
        (outcome, "open the 32 files")
    };
    let (outcome, why) = after("ulimit -n 16", &ONE);
    assert_eq!(outcome.assert_exit(125, why).stdout, "");
    let (outcome, why) = after("ulimit -n 16", &["worker", "--server", "w"]);
    outcome.assert_exit(1, why);
    let (outcome, _) = after("ulimit -Sn 64", &ONE);
    outcome.assert_exit(0, "64\n");
}

#[test]
fn command_does_not_inherit_the_huge_page_setting() {
    let cluster = Cluster::start();
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let own = status.lines().find(|line| line.starts_with("THP_enabled"));
    let outcome = exec(&cluster, &[], "cat /proc/self/status");
    outcome.assert_exit(0, own.unwrap_or("Pid"));
}

/// An unset variable in a crontab must not disable the limit.
#[test]
fn invalid_values_name_their_flag() {
    let long = "k".repeat(129);
    for (words, named) in [
        (&["--key", "", "--max", "1"][..], "'--key <KEY>'"),
        (&["--key", &long, "--max", "1"], "1 to 128 bytes"),
        (&["--key", "a\nb", "--max", "1"], "control characters"),
        (&["--key", "k", "--max", "x"], "from 1 to 10000000"),
        (
            &["--key", "k", "--rate", "5/8d"],
            "'--rate <STARTS/WINDOW>'",
        ),
        (
            &[
                "--key", "k", "--rate", "5/60", "--style", "sliding", "--burst", "2",
            ],
            "--burst",
        ),
        (
            &[
                "--key", "k", "--rate", "5/60", "--style", "sliding", "--align", "utc",
            ],
            "--align",
        ),
        (
            &[&ONE[1..], &["--lease-s", "1.5"]].concat(),
            "from 3 to 86400",
        ),
        (
            &[&ONE[1..], &["--grace-s", "x"]].concat(),
            "from 0 to 86400",
        ),
        (
            &[&ONE[1..], &["--skip", "--queue", "5"]].concat(),
            "--queue",
        ),
    ] {
        let mut command = fermata();
        command.env("FERMATA_URL", "http://127.0.0.1:1");
        command.args(["exec", "--if-unreachable", "run", "--deadline-s", "1"]);
        let outcome = capture(command.args(words).args(["--", "echo", "ran"]));
        assert_eq!(outcome.assert_exit(2, named).stdout, "", "{words:?}");
    }
}

#[test]
fn missing_command_requests_no_permit() {
    let mut command = fermata();
    command.env("FERMATA_URL", "http://127.0.0.1:1");
    command.args([
        "exec",
        "--key",
        "k",
        "--max",
        "1",
        "--if-unreachable",
        "refuse",
    ]);
    capture(command.args(["--", "no-such-program", "x"])).assert_exit(127, "no-such-program");
}

#[test]
fn internal_subcommands_reject_direct_use() {
    for words in [
        &["keep-command"][..],
        &["keep-command", "1", "--own-group", "--at-once", "1"],
        &[
            "keep-command",
            "1",
            "--own-group",
            "--at-once",
            "true",
            "true",
        ],
        &[
            "keep-command",
            "one",
            "--own-group",
            "--at-once",
            "1",
            "true",
        ],
        &["keep-command", "1", "--own-group", "--later", "1", "true"],
        &["keep-command", "1", "--nowhere", "--at-once", "1", "true"],
        &["watch-commands", "2"],
    ] {
        run(words).assert_exit(2, words[0]);
    }
    run(&["keep-command", "1", "--own-group", "--at-once", "1", "true"])
        .assert_exit(1, "parent process has exited");
}

#[test]
fn command_does_not_run_without_a_permit() {
    let cluster = Cluster::start();
    let (mut holder, _) = start(&cluster, "holder", &[], "ready; sleep 600");
    let ran = cluster.path("ran");
    let script = format!("touch {}", ran.display());
    exec(&cluster, &["--skip"], &script).assert_exit(75, "concurrency_limited");
    // It also does not wait if the cluster has a default queue.
    let mut settings = Settings::default();
    settings.universal_limits.default = vec![QueueLimit::new(9).into()];
    cluster.put_settings(&settings);
    exec(&cluster, &["--skip"], &script).assert_exit(
        75,
        "immediately: it would wait for a slot in cap:k (1 of 1 running)",
    );
    exec(&cluster, &["--wait", "1s"], &script).assert_exit(
        75,
        "within 1s: it waited for a slot in cap:k (1 of 1 running)",
    );
    let mut full = cluster.client();
    full.args(ONE).args(["--queue", "1", "--", "true"]);
    let mut waiting = Process::start(&mut full, cluster.path("waiting.log"));
    wait_for("a queued job", || {
        let pool = cluster.json(&["pool", "list"]);
        (pool["items"][0]["waiting"] == 1).then_some(())
    });
    exec(&cluster, &["--queue", "1"], &script).assert_exit(75, "queue_full");
    assert!(!ran.exists());
    let list = cluster.json(&["job", "list", "--state", "queued"]);
    let id = list["items"][0]["id"].as_str().expect("the queued job");
    cluster.run(&["job", "cancel", id]).assert_exit(0, "");
    waiting.assert_exit(75);
    assert!(waiting.log().contains("cancelled"), "{}", waiting.log());
    holder.signal(Signal::TERM);
    holder.assert_exit(143);
    exec(&cluster, &["--skip"], &script).assert_exit(0, "");
    assert!(ran.exists());
    let close = [
        "override",
        "set",
        "cap:k",
        "--amount",
        "0",
        "--note",
        "incident 7",
    ];
    cluster.run(&close).assert_exit(0, "");
    exec(&cluster, &["--wait", "1s"], &script).assert_exit(
        75,
        "(0 of 0 running), overridden until it is cleared (incident 7)",
    );
}

#[test]
fn rate_applies_with_skip_and_with_wait() {
    let cluster = Cluster::start();
    let exec = |more: &[&str]| {
        let limits = [
            "exec", "--key", "r", "--rate", "2/604800", "--style", "sliding",
        ];
        cluster.run(&[&limits[..], more, &["--", "true"]].concat())
    };
    exec(&[]).assert_exit(0, "");
    exec(&["--skip"]).assert_exit(0, "");
    exec(&["--skip"]).assert_exit(75, "rate_limited");
    exec(&["--wait", "1s"]).assert_exit(75, "not permitted within");
}

#[test]
pub(crate) fn signals_are_forwarded_and_a_second_one_kills() {
    let cluster = Cluster::start();
    for (signal, name, code) in [
        (Signal::TERM, "TERM", 3),
        (Signal::INT, "INT", 4),
        (Signal::HUP, "HUP", 5),
    ] {
        let script = format!("trap 'exit {code}' {name}; ready; while :; do sleep 0.05; done");
        let (mut exec, _) = start(&cluster, name, &[], &script);
        exec.signal(signal);
        exec.assert_exit(code);
    }
    // `timeout` signals its command and then the command's group. That counts as one signal.
    let script = "trap 'sleep 0.4; exit 7' TERM; ready; while :; do sleep 0.05; done";
    wait_for("two signals within the debounce interval", || {
        let (mut exec, _) = start(&cluster, "twice", &["--log", "info"], script);
        let since = Instant::now();
        exec.signal_now(Signal::TERM);
        exec.wait_for_log("forwarding signal");
        exec.signal_now(Signal::TERM);
        // If the machine stalled in between, they count as two.
        let is_one = since.elapsed() < Duration::from_millis(150);
        is_one.then(|| exec.assert_exit(7))
    });
    // These go to the command only, since they would kill its descendants.
    for (signal, name) in [(Signal::QUIT, "QUIT"), (Signal::USR1, "USR1")] {
        let script = format!(
            "n=0; trap 'n=$((n+1)); [ $n -lt 3 ] || exit 8' {name}; ready; \
             while :; do sleep 0.05 || exit 9; done"
        );
        let (mut exec, command) = start(&cluster, name, &[], &script);
        wait_for("three signals", || {
            exec.signal_now(signal);
            (!is_alive(&command)).then_some(())
        });
        exec.assert_exit(8);
    }
    let script = "trap '' TERM; ready; while :; do sleep 0.05; done";
    let (mut exec, command) = start(&cluster, "ignoring", &["--log", "info"], script);
    exec.signal(Signal::TERM);
    exec.wait_for_log("forwarding signal");
    assert!(is_alive(&command));
    exec.signal(Signal::TERM);
    exec.assert_exit(137);
    wait_for_free_slot(&cluster);
    // Ignored signals stay ignored, so that `nohup fermata exec …` works.
    let pids = cluster.path("nohup.pid");
    let script = format!(
        "echo $$ > {}; while [ ! -e {0}.go ]; do sleep 0.05; done",
        pids.display()
    );
    let mut command = isolated("sh");
    command.env("FERMATA_URL", &cluster.node.url);
    command.args([
        "-c",
        "trap '' HUP; exec \"$@\"",
        "sh",
        env!("CARGO_BIN_EXE_fermata"),
    ]);
    command.args(ONE).args(["--", "sh", "-c", &script]);
    let mut exec = Process::start(&mut command, cluster.path("nohup.log"));
    let command = wait_for_line(&pids);
    exec.signal(Signal::HUP);
    assert!(is_alive(&command));
    std::fs::write(cluster.path("nohup.pid.go"), "").expect("a file");
    exec.assert_exit(0);
}

/// A shell exits immediately on a signal, but its children still need time to clean up.
#[test]
pub(crate) fn descendants_may_clean_up_after_a_signal() {
    let cluster = Cluster::start();
    let inner = cluster.file(
        "inner",
        "trap 'sleep 0.3; echo done > \"$0.out\"; exit' TERM; echo $$ > \"$0.pid\"; \
         while :; do sleep 0.05; done",
    );
    let script = format!("ready; sh {inner}; echo after");
    let (mut exec, command) = start(&cluster, "outer", &[], &script);
    let inside = wait_for_line(&cluster.path("inner.pid"));
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
    assert!(!is_alive(&command) && !is_alive(&inside));
    assert_eq!(wait_for_line(&cluster.path("inner.out")), "done\n");
    wait_for_free_slot(&cluster);
}

/// A suspended command needs SIGCONT to handle the signal and release its slot.
#[test]
pub(crate) fn suspended_command_can_be_terminated() {
    let cluster = Cluster::start();
    let (mut exec, command) = start(&cluster, "stops", &[], "ready; kill -STOP $$");
    wait_for("the command to be suspended", || {
        let stat = format!("/proc/{}/stat", command.trim());
        let stat = std::fs::read_to_string(stat).ok()?;
        stat.contains(") T ").then_some(())
    });
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
}

/// `timeout` leaves the foreground process group, unless it leads that group.
#[test]
#[ignore = "needs script"]
fn terminal_ctrl_c_reaches_other_process_groups() {
    const CTRL_C: &[u8] = &[3];
    let cluster = Cluster::start();
    for (name, wrapper) in [("plain", ""), ("wrapped", "timeout 600")] {
        let pid = cluster.path(name);
        let command = format!(
            "{wrapper} sh -c 'echo $$ > {}; exec sleep 600'",
            pid.display()
        );
        let fermata = env!("CARGO_BIN_EXE_fermata");
        let command = format!("{fermata} {} -- {command}", ONE.join(" "));
        let mut terminal = isolated("script");
        terminal.env("FERMATA_URL", &cluster.node.url);
        terminal.args(["--quiet", "--command", &command, "/dev/null"]);
        terminal.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut terminal = terminal.spawn().expect("script is installed");
        wait_for("a running process", || {
            let active = cluster.json(&["job", "list", "--state", "active"]);
            (active["items"] != json!([])).then_some(())
        });
        // Wait until `timeout` has left the terminal's process group.
        let comm = format!("/proc/{}/comm", wait_for_line(&pid).trim());
        wait_for("the command", || {
            (std::fs::read_to_string(&comm).ok()? == "sleep\n").then_some(())
        });
        let mut keyboard = terminal.stdin.take().expect("a pipe");
        keyboard.write_all(CTRL_C).expect("a write");
        wait_for("the process to exit", || {
            terminal.try_wait().expect("a child")
        });
        wait_for_free_slot(&cluster);
    }
}

/// `fermata exec` may inherit an ignored SIGCHLD.
#[test]
pub(crate) fn exit_is_detected_with_sigchld_ignored() {
    let cluster = Cluster::start();
    let mut command = fermata_after("trap '' CHLD");
    command.env("FERMATA_URL", &cluster.node.url).args(ONE);
    capture(command.args(["--", "sh", "-c", "exit 7"])).assert_exit(7, "");
}

/// Ctrl-C reaches the command and `fermata exec` together. The slot must still be released.
#[test]
fn signal_after_the_command_exits_still_releases_the_slot() {
    let cluster = Cluster::start();
    let go = cluster.path("go");
    let script = format!(
        "ready; while [ ! -e {} ]; do sleep 0.05; done; exit 6",
        go.display()
    );
    let (mut exec, command) = start(&cluster, "ends", &["--log", "info"], &script);
    cluster.node.process.signal(Signal::STOP);
    std::fs::write(&go, "").expect("a file");
    wait_for_exit(&command);
    exec.signal(Signal::TERM);
    cluster.node.process.signal(Signal::CONT);
    exec.assert_exit(6);
    assert!(!exec.log().contains("interrupted"), "{}", exec.log());
    wait_for_free_slot(&cluster);
}

#[test]
fn signal_while_waiting_leaves_the_queue() {
    let cluster = Cluster::start();
    let (_holder, _) = start(&cluster, "holder", &[], "ready; exec sleep 600");
    let waiting = |count: u64| {
        wait_for("the queue", || {
            let pools = cluster.json(&["pool", "list"]);
            (pools["items"][0]["waiting"] == count).then_some(())
        });
    };
    let mut command = cluster.client();
    command.args(ONE).args(["--", "true"]);
    let mut exec = Process::start(&mut command, cluster.path("waits.log"));
    waiting(1);
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
    let pools = cluster.json(&["pool", "list"]);
    assert_eq!(pools["items"][0]["waiting"], 0, "cancelled before exit");
}

#[test]
pub(crate) fn leftover_processes_are_killed() {
    let cluster = Cluster::start();
    let left = cluster.path("left");
    let script = format!("sleep 600 & echo $! > {}", left.display());
    exec(&cluster, &[], &script).assert_exit(70, "");
    wait_for_exit(&wait_for_line(&left));
}

#[test]
pub(crate) fn cancelled_command_is_stopped() {
    let cluster = Cluster::start();
    let script = "trap 'exit 9' TERM; ready; while :; do sleep 0.05; done";
    let (mut exec, _) = start(&cluster, "c", &["--lease-s", "3"], script);
    let list = cluster.json(&["job", "list", "--state", "active"]);
    let id = list["items"][0]["id"].as_str().expect("the active job");
    cluster
        .run(&["job", "cancel", id])
        .assert_exit(0, "stop requested");
    exec.assert_exit(9);
    assert_eq!(cluster.wait_for_state(id, "aborted")["reason"], "cancelled");
}

/// Otherwise only SIGKILL would end it, and its slot would stay taken.
#[test]
pub(crate) fn suspended_watchdog_does_not_block_exit() {
    let cluster = Cluster::start();
    let go = cluster.path("go");
    let script = format!(
        "ready; while [ ! -e {} ]; do sleep 0.05; done",
        go.display()
    );
    let (mut exec, _) = start(&cluster, "stopped", &[], &script);
    let watchdog = exec.oldest_child("watch-commands");
    kill("-STOP", &watchdog);
    std::fs::write(&go, "").expect("a file");
    exec.assert_exit(0);
    wait_for_exit(&watchdog);
    wait_for_free_slot(&cluster);
}

/// Its descendants must not overlap with the next permit holder.
#[test]
fn killed_reaper_leaves_no_descendants() {
    let cluster = Cluster::start();
    let (script, left) = detaching_script(&cluster, "reaper");
    let (mut exec, command) = start(&cluster, "reaper", &[], &format!("ready; {script}"));
    let pids = left();
    kill("-KILL", &exec.oldest_child("keep-command"));
    exec.assert_exit(137);
    assert!(!is_alive(&command));
    assert!(pids.iter().all(|pid| !is_alive(pid)), "{pids:?}");
}

/// The whole tree must die, although no graceful shutdown is possible.
#[test]
pub(crate) fn killing_exec_kills_its_command() {
    let cluster = Cluster::start();
    let left = cluster.path("left");
    let script = format!("sleep 600 & echo $! > {}; ready; wait", left.display());
    let (mut exec, command) = start(&cluster, "k", &["--lease-s", "3"], &script);
    let left = wait_for_line(&left);
    exec.signal(Signal::KILL);
    exec.wait();
    wait_for_exit(&command);
    wait_for_exit(&left);
    wait_for_free_slot(&cluster);
    let list = cluster.json(&["job", "list", "--state", "aborted"]);
    assert_eq!(list["items"][0]["reason"], "lease_expired");
}

/// A script that starts one process in another group, as `timeout` does, and one in an orphaned
/// session. The closure returns their pids.
fn detaching_script(cluster: &Cluster, name: &str) -> (String, impl Fn() -> [String; 2] + use<>) {
    let files = ["group", "session"].map(|what| cluster.path(&format!("{name}.{what}")));
    let runs = "while :; do sleep 0.05; done";
    let script = format!(
        "(setsid sh -c 'trap \"\" TERM; echo $$ > {}; {runs}' &); \
         timeout 600 sh -c 'echo $$ > {}; {runs}'",
        files[1].display(),
        files[0].display(),
    );
    (script, move || {
        files.each_ref().map(|file| wait_for_line(file))
    })
}

#[test]
fn detached_descendants_die_before_the_slot_is_released() {
    let cluster = Cluster::start();
    let (script, left) = detaching_script(&cluster, "signalled");
    let more = ["--grace-s", "1", "--lease-s", "3"];
    let (mut exec, _) = start(&cluster, "signalled", &more, &format!("ready; {script}"));
    let pids = left();
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
    assert!(pids.iter().all(|pid| !is_alive(pid)), "{pids:?}");

    let (script, left) = detaching_script(&cluster, "cancelled");
    let (mut exec, _) = start(&cluster, "cancelled", &more, &format!("ready; {script}"));
    let pids = left();
    let list = cluster.json(&["job", "list", "--state", "active"]);
    let id = list["items"][0]["id"].as_str().expect("the active job");
    cluster
        .run(&["job", "cancel", id])
        .assert_exit(0, "stop requested");
    exec.assert_exit(143);
    assert!(pids.iter().all(|pid| !is_alive(pid)), "{pids:?}");

    let (script, left) = detaching_script(&cluster, "killed");
    let (mut exec, _) = start(&cluster, "killed", &more, &format!("ready; {script}"));
    let pids = left();
    exec.signal(Signal::KILL);
    exec.wait();
    pids.iter().for_each(|pid| wait_for_exit(pid));

    let session = cluster.path("left");
    let script = format!(
        "(setsid sh -c 'echo $$ > {}; exec sleep 600' &)",
        session.display()
    );
    let script = format!(
        "{script}; while [ ! -s {} ]; do :; done; exit 3",
        session.display()
    );
    let ended = self::exec(&cluster, &[], &script);
    assert_eq!(ended.code, Some(3), "{ended:?}");
    assert!(!is_alive(&wait_for_line(&session)));
}

#[test]
fn unreachable_cluster_follows_if_unreachable() {
    let dead = |more: &[&str]| {
        let mut command = fermata();
        command.env("FERMATA_URL", "http://127.0.0.1:1");
        command.env("FERMATA_DEADLINE_S", "1");
        command.args(ONE).args(more).args(["--", "echo", "ran"]);
        capture(&mut command)
    };
    for refused in [
        &["--wait", "2s"][..],
        &["--skip"],
        &["--if-unreachable", "refuse"],
    ] {
        let outcome = dead(refused).assert_exit(69, "could not be reached");
        assert_eq!(outcome.stdout, "", "{refused:?}");
    }
    for allowed in [
        &["--if-unreachable", "run"][..],
        &["--skip", "--if-unreachable", "run"],
    ] {
        let outcome = dead(allowed).assert_exit(0, "running without a permit");
        assert_eq!(outcome.stdout, "ran\n", "{allowed:?}");
    }
    // The permit of an outer `fermata exec` must not leak through.
    let mut inner = fermata();
    inner.env("FERMATA_PERMIT", "outer");
    inner.env("FERMATA_URL", "http://127.0.0.1:1");
    inner.env("FERMATA_DEADLINE_S", "1");
    inner.args(ONE).args(["--if-unreachable", "run", "--"]);
    inner.args(["sh", "-c", "echo ${FERMATA_PERMIT-none}"]);
    assert_eq!(
        capture(&mut inner)
            .assert_exit(0, "without a permit")
            .stdout,
        "none\n"
    );
}

/// A hung node must not delay the exit past its deadline.
#[test]
fn wait_times_out_with_a_hung_node() {
    let cluster = Cluster::start();
    cluster.node.process.signal(Signal::STOP);
    let since = Instant::now();
    exec(&cluster, &["--wait", "1s"], "true").assert_exit(69, "could not be reached");
    assert!(
        since.elapsed() < Duration::from_millis(2_700),
        "{:?}",
        since.elapsed()
    );
    cluster.node.process.signal(Signal::CONT);
}

#[test]
fn signal_limits_reporting_to_three_seconds() {
    let mut cluster = Cluster::start();
    let (mut exec, _) = start(&cluster, "gone", &[], "ready; exec sleep 600");
    cluster.node.process.signal(Signal::KILL);
    cluster.node.process.wait();
    let since = Instant::now();
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
    assert!(
        since.elapsed() < Duration::from_secs(7),
        "{:?}",
        since.elapsed()
    );
}

/// Runs the script under `fermata exec` on a logged terminal. The child's stdin is the keyboard.
fn at_terminal(cluster: &Cluster, log: &Path, words: &str) -> Child {
    let exec = format!(
        "exec {} exec --key k --max 1 -- {words}",
        env!("CARGO_BIN_EXE_fermata")
    );
    // `script` runs its command through a shell, which also receives Ctrl-C. The shell must exec,
    // or its exit would be mistaken for the command's.
    let mut script = isolated("script");
    script.env("FERMATA_URL", &cluster.node.url);
    script.args(["-qefc", &exec]).arg(log);
    script.stdin(Stdio::piped()).stdout(Stdio::null());
    script.spawn().expect("script is installed")
}

/// `timeout` has its own process group and is signalled separately. Cleanup processes started in
/// response to the signal must survive.
#[test]
fn cleanup_started_by_a_signal_survives() {
    let cluster = Cluster::start();
    let cleaned = cluster.path("cleaned");
    let script = format!(
        "trap 'timeout 20 sh -c \"sleep 0.5; echo done > {}\"; exit 9' TERM; ready; \
         while :; do sleep 0.05; done",
        cleaned.display()
    );
    let (mut exec, _) = start(&cluster, "cleans", &[], &script);
    exec.signal(Signal::TERM);
    exec.assert_exit(9);
    assert_eq!(wait_for_line(&cleaned).trim(), "done");
}

/// Opening a terminal must fail instead of suspending the command forever.
#[test]
#[ignore = "needs script"]
pub(crate) fn terminal_is_unavailable_if_stdin_is_redirected() {
    let cluster = Cluster::start();
    let words = "sh -c 'read line < /dev/tty; exit 5' < /dev/null";
    let mut script = at_terminal(&cluster, &cluster.path("terminal"), words);
    let ended = wait_for("the process to exit", || {
        script.try_wait().expect("a child")
    });
    assert_eq!(ended.code(), Some(5));
}

/// The command must stay in the foreground group, or reading the terminal would suspend it.
#[test]
#[ignore = "needs script"]
pub(crate) fn terminal_input_and_ctrl_c_reach_the_command() {
    let cluster = Cluster::start();
    let words = "sh -c 'echo ready; read line < /dev/tty; trap \"exit 7\" INT; \
                 echo got $line; while :; do sleep 0.05; done'";
    let log = cluster.path("terminal");
    let mut script = at_terminal(&cluster, &log, words);
    let mut keyboard = script.stdin.take().expect("a pipe");
    let shows = |text: &str| {
        wait_for(text, || {
            let shown = std::fs::read_to_string(&log).unwrap_or_default();
            shown.contains(text).then_some(())
        });
    };
    shows("ready");
    keyboard.write_all(b"hello\n").expect("a write");
    shows("got hello");
    keyboard.write_all(b"\x03").expect("a write");
    let ended = wait_for("the process to exit", || {
        script.try_wait().expect("a child")
    });
    assert_eq!(ended.code(), Some(7));
    wait_for_free_slot(&cluster);
}

/// Each round presses Ctrl-C a little later after the start of the command's reaper.
#[test]
#[ignore = "needs script"]
pub(crate) fn terminal_ctrl_c_before_the_spawn_is_delivered() {
    let children = |pid: &str| -> Vec<String> {
        let list = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
        list.unwrap_or_default()
            .split_whitespace()
            .map(str::to_owned)
            .collect()
    };
    // The moment to hit is shorter than the interval of `wait_for`.
    let spin_until = |is_met: &dyn Fn() -> bool| {
        let since = Instant::now();
        while !is_met() {
            assert!(since.elapsed() < Duration::from_secs(60), "no reaper");
            std::thread::yield_now();
        }
    };
    let cluster = Cluster::start();
    for round in 0..12 {
        let mut script = at_terminal(&cluster, &cluster.path("terminal"), "sleep 600");
        let mut keyboard = script.stdin.take().expect("a pipe");
        let terminal = script.id().to_string();
        // The first child of `exec` is its watchdog.
        spin_until(&|| {
            children(&terminal)
                .iter()
                .any(|exec| children(exec).len() >= 2)
        });
        let press_at = Instant::now() + Duration::from_micros(400) * round;
        spin_until(&|| Instant::now() >= press_at);
        keyboard.write_all(b"\x03").expect("a write");
        let ended = wait_for("the process to exit", || {
            script.try_wait().expect("a child")
        });
        assert_eq!(ended.code(), Some(130), "round {round}");
    }
    wait_for_free_slot(&cluster);
}

/// Nothing would be left to execute a retry.
#[test]
fn failed_command_ignores_the_default_retry_limit() {
    let cluster = Cluster::start();
    let mut settings = Settings::default();
    settings.universal_limits.default = vec![RetryLimit::new(3, 0).into()];
    cluster.put_settings(&settings);
    let script = "echo $FERMATA_PERMIT; exit 3";
    let outcome = exec(&cluster, &[], script).assert_exit(3, "");
    let job = cluster.json(&["job", "show", outcome.stdout.trim()]);
    assert_eq!(
        (&job["state"], &job["code"]),
        (&json!("complete"), &json!(3))
    );
}

#[test]
#[ignore = "needs script"]
fn terminal_with_tostop_shows_the_leftover_warning() {
    let cluster = Cluster::start();
    let log = cluster.path("terminal");
    let mut terminal = at_terminal(&cluster, &log, "sh -c 'stty tostop; sleep 600 &'");
    let status = wait_for("the process to exit", || {
        terminal.try_wait().expect("a child")
    });
    let shown = std::fs::read_to_string(log).expect("a log");
    assert!(
        status.code() == Some(70) && shown.contains("outlived the command"),
        "{shown}"
    );
}
