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
    Cluster, Running, Said, fermata, fermata_after, is_gone, isolated, kill, line_of, lives, run,
    say, wait_for,
};

/// Arguments for a concurrency limit of 1 on the key `k`.
const ONE: [&str; 5] = ["exec", "--key", "k", "--max", "1"];

/// Runs a shell script as the only one under its key.
fn exec(cluster: &Cluster, more: &[&str], script: &str) -> Said {
    cluster.run(&[&ONE[..], more, &["--", "sh", "-c", script]].concat())
}

/// Starts the script and waits until it calls `ready`, which writes its pid.
fn start(cluster: &Cluster, name: &str, more: &[&str], script: &str) -> (Running, String) {
    let pids = cluster.path(&format!("{name}.pid"));
    let script = format!("ready() {{ echo $$ > {}; }}; {script}", pids.display());
    let mut command = cluster.client();
    command
        .args(ONE)
        .args(more)
        .args(["--", "sh", "-c", &script]);
    let running = Running::start(&mut command, cluster.path(&format!("{name}.log")));
    (running, line_of(&pids))
}

fn is_free(cluster: &Cluster) {
    wait_for("a free pool", || {
        let pools = cluster.json(&["pool", "list"]);
        let mut pools = pools["items"].as_array().into_iter().flatten();
        let is_taken = pools.any(|pool| pool["id"] == "cap:k" && pool["running"] != 0);
        (!is_taken).then_some(())
    });
}

#[test]
fn the_command_is_as_without_the_prefix() {
    let cluster = Cluster::start();
    let mut command = cluster.client();
    command.args(ONE).args(["--", "sh", "-c"]);
    command.arg("cat; echo \"$FERMATA_PERMIT $FERMATA_PERMIT_INDEX\" >&2; exit 42");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn().expect("it runs");
    let mut input = child.stdin.take().expect("a pipe");
    input.write_all(b"as it came\n").expect("it is read");
    drop(input);
    let said = Said::from(child.wait_with_output().expect("it ends")).ends(42, "as it came");
    assert_eq!(said.out, "as it came\n");
    let (job, index) = said.err.trim_end().split_once(' ').expect("two words");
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
fn exit_codes_are_those_of_its_help() {
    let cluster = Cluster::start();
    let file = cluster.file("plain", "no program");
    exec(&cluster, &[], "true").ends(0, "");
    exec(&cluster, &[], "kill -9 $$").ends(137, "");
    let of = |argv: &[&str]| cluster.run(&[&ONE[..], &["--"], argv].concat());
    of(&["/nowhere/program"]).ends(127, "/nowhere/program");
    of(&["nocmd"]).ends(127, "\"nocmd\": command not found in PATH");
    of(&[&file]).ends(126, "plain");
    let refused = ["exec", "--key", "k", "--rate", "5/7", "--align", "local"];
    let said = cluster.run(&[&refused[..], &["--", "echo", "ran"]].concat());
    let said = said.ends(125, "invalid limits[0].window: got 7");
    assert_eq!(said.out, "");
    run(&["exec", "--key", "k", "--", "true"]).ends(2, "--max");
    run(&["exec", "--max", "1", "--", "true"]).ends(2, "--key");
    run(&[&ONE[..], &["--skip", "--wait", "1m", "--", "true"]].concat()).ends(2, "--wait");
    run(&[&ONE[..], &["--style", "sliding", "--", "true"]].concat()).ends(2, "--rate");
    run(&["exec", "--key", "k", "--rate", "5", "--", "true"]).ends(2, "100/60");
}

/// Without file descriptors, libraries panic and the cluster appears unreachable.
#[test]
fn what_has_too_few_files_says_so_and_runs_nothing() {
    let cluster = Cluster::start();
    let after = |limit, executing: &[&str]| {
        let mut command = fermata_after(limit);
        command.env("FERMATA_URL", &cluster.node.url);
        let said = say(command
            .args(executing)
            .args(["--", "sh", "-c", "ulimit -n"]));
        (said, "open the 32 files")
    };
    let (said, why) = after("ulimit -n 16", &ONE);
    assert_eq!(said.ends(125, why).out, "");
    let (said, why) = after("ulimit -n 16", &["worker", "--server", "w"]);
    said.ends(1, why);
    let (said, _) = after("ulimit -Sn 64", &ONE);
    said.ends(0, "64\n");
}

#[test]
fn a_command_does_not_inherit_the_allocators_huge_page_setting() {
    let cluster = Cluster::start();
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let own = status.lines().find(|line| line.starts_with("THP_enabled"));
    let said = exec(&cluster, &[], "cat /proc/self/status");
    said.ends(0, own.unwrap_or("Pid"));
}

/// A crontab whose variable is not set must not lose its limit.
#[test]
fn what_cannot_be_is_refused_by_the_name_of_its_flag() {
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
        (&["--key", "k", "--rate", "5/60", "--burst", "2"], "--burst"),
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
        let said = say(command.args(words).args(["--", "echo", "ran"]));
        assert_eq!(said.ends(2, named).out, "", "{words:?}");
    }
}

#[test]
fn a_command_that_is_not_there_asks_for_nothing() {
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
    say(command.args(["--", "no-such-program", "x"])).ends(127, "no-such-program");
}

#[test]
fn what_this_program_gives_itself_is_nobody_elses() {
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
        run(words).ends(2, words[0]);
    }
    run(&["keep-command", "1", "--own-group", "--at-once", "1", "true"])
        .ends(1, "parent process has exited");
}

#[test]
fn who_may_not_run_does_not() {
    let cluster = Cluster::start();
    let (mut holder, _) = start(&cluster, "holder", &[], "ready; sleep 600");
    let ran = cluster.path("ran");
    let script = format!("touch {}", ran.display());
    exec(&cluster, &["--skip"], &script).ends(75, "concurrency_limited");
    // It also does not wait if the cluster has a default queue.
    let mut settings = Settings::default();
    settings.universal_limits.default = vec![QueueLimit::new(9).into()];
    cluster.put_settings(&settings);
    exec(&cluster, &["--skip"], &script).ends(
        75,
        "immediately: it would wait for a slot in cap:k (1 of 1 running)",
    );
    exec(&cluster, &["--wait", "1s"], &script).ends(
        75,
        "within 1s: it waited for a slot in cap:k (1 of 1 running)",
    );
    let mut full = cluster.client();
    full.args(ONE).args(["--queue", "1", "--", "true"]);
    let mut waiting = Running::start(&mut full, cluster.path("waiting.log"));
    wait_for("one in the queue", || {
        let pool = cluster.json(&["pool", "list"]);
        (pool["items"][0]["waiting"] == 1).then_some(())
    });
    exec(&cluster, &["--queue", "1"], &script).ends(75, "queue_full");
    assert!(!ran.exists());
    let list = cluster.json(&["job", "list", "--state", "queued"]);
    let id = list["items"][0]["id"].as_str().expect("the one that waits");
    cluster.run(&["job", "cancel", id]).ends(0, "");
    waiting.ends(75);
    assert!(waiting.log().contains("cancelled"), "{}", waiting.log());
    holder.signal(Signal::TERM);
    holder.ends(143);
    exec(&cluster, &["--skip"], &script).ends(0, "");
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
    cluster.run(&close).ends(0, "");
    exec(&cluster, &["--wait", "1s"], &script).ends(
        75,
        "(0 of 0 running), overridden until it is cleared (incident 7)",
    );
}

#[test]
fn a_rate_is_kept_by_who_skips_and_by_who_waits() {
    let cluster = Cluster::start();
    let exec = |more: &[&str]| {
        let limits = [
            "exec", "--key", "r", "--rate", "2/604800", "--style", "sliding",
        ];
        cluster.run(&[&limits[..], more, &["--", "true"]].concat())
    };
    exec(&[]).ends(0, "");
    exec(&["--skip"]).ends(0, "");
    exec(&["--skip"]).ends(75, "rate_limited");
    exec(&["--wait", "1s"]).ends(75, "not permitted within");
}

#[test]
fn signals_reach_the_command_and_a_second_one_kills() {
    let cluster = Cluster::start();
    for (signal, name, code) in [
        (Signal::TERM, "TERM", 3),
        (Signal::INT, "INT", 4),
        (Signal::HUP, "HUP", 5),
    ] {
        let script = format!("trap 'exit {code}' {name}; ready; while :; do sleep 0.05; done");
        let (mut exec, _) = start(&cluster, name, &[], &script);
        exec.signal(signal);
        exec.ends(code);
    }
    // `timeout` signals its command and then the command's group. That counts as one signal.
    let script = "trap 'sleep 0.4; exit 7' TERM; ready; while :; do sleep 0.05; done";
    wait_for("two signals within moments", || {
        let (mut exec, _) = start(&cluster, "twice", &["--log", "info"], script);
        let since = Instant::now();
        exec.send(Signal::TERM);
        exec.logs("forwarding signal");
        exec.send(Signal::TERM);
        // If the machine stalled in between, they count as two.
        let is_one = since.elapsed() < Duration::from_millis(150);
        is_one.then(|| exec.ends(7))
    });
    // These go to the command only, since they would kill its descendants.
    for (signal, name) in [(Signal::QUIT, "QUIT"), (Signal::USR1, "USR1")] {
        let script = format!(
            "n=0; trap 'n=$((n+1)); [ $n -lt 3 ] || exit 8' {name}; ready; \
             while :; do sleep 0.05 || exit 9; done"
        );
        let (mut exec, command) = start(&cluster, name, &[], &script);
        wait_for("three signals", || {
            exec.send(signal);
            (!lives(&command)).then_some(())
        });
        exec.ends(8);
    }
    let script = "trap '' TERM; ready; while :; do sleep 0.05; done";
    let (mut exec, command) = start(&cluster, "deaf", &["--log", "info"], script);
    exec.signal(Signal::TERM);
    exec.logs("forwarding signal");
    assert!(lives(&command));
    exec.signal(Signal::TERM);
    exec.ends(137);
    is_free(&cluster);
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
    let mut exec = Running::start(&mut command, cluster.path("nohup.log"));
    let command = line_of(&pids);
    exec.signal(Signal::HUP);
    assert!(lives(&command));
    std::fs::write(cluster.path("nohup.pid.go"), "").expect("a file");
    exec.ends(0);
}

/// A shell exits immediately on a signal, but its children still need time to clean up.
#[test]
fn what_a_command_has_started_may_end_in_order() {
    let cluster = Cluster::start();
    let inner = cluster.file(
        "inner",
        "trap 'sleep 0.3; echo done > \"$0.out\"; exit' TERM; echo $$ > \"$0.pid\"; \
         while :; do sleep 0.05; done",
    );
    let script = format!("ready; sh {inner}; echo after");
    let (mut exec, command) = start(&cluster, "outer", &[], &script);
    let inside = line_of(&cluster.path("inner.pid"));
    exec.signal(Signal::TERM);
    exec.ends(143);
    assert!(!lives(&command) && !lives(&inside));
    assert_eq!(line_of(&cluster.path("inner.out")), "done\n");
    is_free(&cluster);
}

/// A suspended command needs SIGCONT to handle the signal and release its slot.
#[test]
fn a_command_that_was_stopped_can_be_ended() {
    let cluster = Cluster::start();
    let (mut exec, command) = start(&cluster, "stops", &[], "ready; kill -STOP $$");
    wait_for("it is stopped", || {
        let stat = format!("/proc/{}/stat", command.trim());
        let stat = std::fs::read_to_string(stat).ok()?;
        stat.contains(") T ").then_some(())
    });
    exec.signal(Signal::TERM);
    exec.ends(143);
}

/// `timeout` leaves the foreground process group, unless it leads that group.
#[test]
fn the_keyboard_ends_what_has_left_its_group() {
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
        let mut terminal = terminal.spawn().expect("util-linux is there");
        wait_for("it runs", || {
            let running = cluster.json(&["job", "list", "--state", "active"]);
            (running["items"] != json!([])).then_some(())
        });
        // The job is active before its command exists, and the terminal cannot signal it until then.
        let comm = format!("/proc/{}/comm", line_of(&pid).trim());
        wait_for("the command", || {
            (std::fs::read_to_string(&comm).ok()? == "sleep\n").then_some(())
        });
        let mut keyboard = terminal.stdin.take().expect("a pipe");
        keyboard.write_all(CTRL_C).expect("it is read");
        wait_for("the end", || terminal.try_wait().expect("a child"));
        is_free(&cluster);
    }
}

/// `fermata exec` may inherit an ignored SIGCHLD.
#[test]
fn the_end_is_heard_of_whatever_was_ignored() {
    let cluster = Cluster::start();
    let mut deaf = fermata_after("trap '' CHLD");
    deaf.env("FERMATA_URL", &cluster.node.url).args(ONE);
    say(deaf.args(["--", "sh", "-c", "exit 7"])).ends(7, "");
}

/// Ctrl-C reaches the command and `fermata exec` together. The slot must still be released.
#[test]
fn who_is_interrupted_at_the_end_tells_it() {
    let cluster = Cluster::start();
    let go = cluster.path("go");
    let script = format!(
        "ready; while [ ! -e {} ]; do sleep 0.05; done; exit 6",
        go.display()
    );
    let (mut exec, command) = start(&cluster, "ends", &["--log", "info"], &script);
    cluster.node.running.signal(Signal::STOP);
    std::fs::write(&go, "").expect("a file");
    is_gone(&command);
    exec.signal(Signal::TERM);
    cluster.node.running.signal(Signal::CONT);
    exec.ends(6);
    assert!(!exec.log().contains("interrupted"), "{}", exec.log());
    is_free(&cluster);
}

#[test]
fn who_is_interrupted_while_it_waits_leaves_the_queue() {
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
    let mut exec = Running::start(&mut command, cluster.path("waits.log"));
    waiting(1);
    exec.signal(Signal::TERM);
    exec.ends(143);
    let pools = cluster.json(&["pool", "list"]);
    assert_eq!(pools["items"][0]["waiting"], 0, "when it ended, not later");
}

#[test]
fn what_a_command_left_behind_ends_with_it() {
    let cluster = Cluster::start();
    let left = cluster.path("left");
    let script = format!("sleep 600 & echo $! > {}", left.display());
    exec(&cluster, &[], &script).ends(0, "");
    is_gone(&line_of(&left));
}

#[test]
fn a_cancelled_command_is_stopped() {
    let cluster = Cluster::start();
    let script = "trap 'exit 9' TERM; ready; while :; do sleep 0.05; done";
    let (mut exec, _) = start(&cluster, "c", &["--lease-s", "3"], script);
    let list = cluster.json(&["job", "list", "--state", "active"]);
    let id = list["items"][0]["id"].as_str().expect("the one that runs");
    cluster
        .run(&["job", "cancel", id])
        .ends(0, "stop requested");
    exec.ends(9);
    assert_eq!(cluster.job_is(id, "aborted")["reason"], "cancelled");
}

/// Otherwise only SIGKILL would end it, and its slot would stay taken.
#[test]
fn a_watcher_that_was_stopped_holds_nobody_up() {
    let cluster = Cluster::start();
    let go = cluster.path("go");
    let script = format!(
        "ready; while [ ! -e {} ]; do sleep 0.05; done",
        go.display()
    );
    let (mut exec, _) = start(&cluster, "stopped", &[], &script);
    let watcher = exec.helper("watch-commands");
    kill("-STOP", &watcher);
    std::fs::write(&go, "").expect("a file");
    exec.ends(0);
    is_gone(&watcher);
    is_free(&cluster);
}

/// Its descendants must not overlap with the next permit holder.
#[test]
fn a_killed_keeper_leaves_nothing_behind() {
    let cluster = Cluster::start();
    let (script, left) = that_leave(&cluster, "keeper");
    let (mut exec, command) = start(&cluster, "keeper", &[], &format!("ready; {script}"));
    let pids = left();
    kill("-KILL", &exec.helper("keep-command"));
    exec.ends(137);
    assert!(!lives(&command));
    assert!(pids.iter().all(|pid| !lives(pid)), "{pids:?}");
}

/// The whole tree must die, although no graceful shutdown is possible.
#[test]
fn a_killed_exec_takes_its_command_along() {
    let cluster = Cluster::start();
    let left = cluster.path("left");
    let script = format!("sleep 600 & echo $! > {}; ready; wait", left.display());
    let (mut exec, command) = start(&cluster, "k", &["--lease-s", "3"], &script);
    let left = line_of(&left);
    exec.signal(Signal::KILL);
    exec.ended();
    is_gone(&command);
    is_gone(&left);
    is_free(&cluster);
    let list = cluster.json(&["job", "list", "--state", "aborted"]);
    assert_eq!(list["items"][0]["reason"], "lease_expired");
}

/// Covers a separate process group, as `timeout` creates, and an orphaned session.
fn that_leave(cluster: &Cluster, name: &str) -> (String, impl Fn() -> [String; 2] + use<>) {
    let files = ["group", "session"].map(|what| cluster.path(&format!("{name}.{what}")));
    let runs = "while :; do sleep 0.05; done";
    let script = format!(
        "(setsid sh -c 'trap \"\" TERM; echo $$ > {}; {runs}' &); \
         timeout 600 sh -c 'echo $$ > {}; {runs}'",
        files[1].display(),
        files[0].display(),
    );
    (script, move || files.each_ref().map(|file| line_of(file)))
}

#[test]
fn what_leaves_its_group_ends_before_the_slot_is_free() {
    let cluster = Cluster::start();
    let (script, left) = that_leave(&cluster, "signalled");
    let more = ["--grace-s", "1", "--lease-s", "3"];
    let (mut exec, _) = start(&cluster, "signalled", &more, &format!("ready; {script}"));
    let pids = left();
    exec.signal(Signal::TERM);
    exec.ends(143);
    assert!(pids.iter().all(|pid| !lives(pid)), "{pids:?}");

    let (script, left) = that_leave(&cluster, "cancelled");
    let (mut exec, _) = start(&cluster, "cancelled", &more, &format!("ready; {script}"));
    let pids = left();
    let list = cluster.json(&["job", "list", "--state", "active"]);
    let id = list["items"][0]["id"].as_str().expect("the one that runs");
    cluster
        .run(&["job", "cancel", id])
        .ends(0, "stop requested");
    exec.ends(143);
    assert!(pids.iter().all(|pid| !lives(pid)), "{pids:?}");

    let (script, left) = that_leave(&cluster, "killed");
    let (mut exec, _) = start(&cluster, "killed", &more, &format!("ready; {script}"));
    let pids = left();
    exec.signal(Signal::KILL);
    exec.ended();
    pids.iter().for_each(|pid| is_gone(pid));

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
    assert!(!lives(&line_of(&session)));
}

#[test]
fn a_dead_cluster_is_what_the_option_says() {
    let dead = |more: &[&str]| {
        let mut command = fermata();
        command.env("FERMATA_URL", "http://127.0.0.1:1");
        command.env("FERMATA_DEADLINE_S", "1");
        command.args(ONE).args(more).args(["--", "echo", "ran"]);
        say(&mut command)
    };
    for refused in [
        &["--wait", "2s"][..],
        &["--skip"],
        &["--if-unreachable", "refuse"],
    ] {
        let said = dead(refused).ends(69, "could not be reached");
        assert_eq!(said.out, "", "{refused:?}");
    }
    for allowed in [
        &["--if-unreachable", "run"][..],
        &["--skip", "--if-unreachable", "run"],
    ] {
        let said = dead(allowed).ends(0, "running without a permit");
        assert_eq!(said.out, "ran\n", "{allowed:?}");
    }
    // The permit of an outer `fermata exec` must not leak through.
    let mut inner = fermata();
    inner.env("FERMATA_PERMIT", "outer");
    inner.env("FERMATA_URL", "http://127.0.0.1:1");
    inner.env("FERMATA_DEADLINE_S", "1");
    inner.args(ONE).args(["--if-unreachable", "run", "--"]);
    inner.args(["sh", "-c", "echo ${FERMATA_PERMIT-none}"]);
    assert_eq!(say(&mut inner).ends(0, "without a permit").out, "none\n");
}

/// A hung node must not delay the exit past its deadline.
#[test]
fn a_wait_ends_in_time_with_a_node_that_hangs() {
    let cluster = Cluster::start();
    cluster.node.running.signal(Signal::STOP);
    let since = Instant::now();
    exec(&cluster, &["--wait", "1s"], "true").ends(69, "could not be reached");
    assert!(
        since.elapsed() < Duration::from_millis(2_700),
        "{:?}",
        since.elapsed()
    );
    cluster.node.running.signal(Signal::CONT);
}

#[test]
fn a_signal_leaves_three_seconds_to_tell_the_end() {
    let mut cluster = Cluster::start();
    let (mut exec, _) = start(&cluster, "gone", &[], "ready; exec sleep 600");
    cluster.node.running.signal(Signal::KILL);
    cluster.node.running.ended();
    let since = Instant::now();
    exec.signal(Signal::TERM);
    exec.ends(143);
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
    script.spawn().expect("the package bsdutils or util-linux")
}

/// `timeout` has its own process group and is signalled separately. Cleanup processes started in
/// response to the signal must survive.
#[test]
fn what_a_signal_has_begun_goes_on() {
    let cluster = Cluster::start();
    let cleaned = cluster.path("cleaned");
    let script = format!(
        "trap 'timeout 20 sh -c \"sleep 0.5; echo done > {}\"; exit 9' TERM; ready; \
         while :; do sleep 0.05; done",
        cleaned.display()
    );
    let (mut exec, _) = start(&cluster, "cleans", &[], &script);
    exec.signal(Signal::TERM);
    exec.ends(9);
    assert_eq!(line_of(&cleaned).trim(), "done");
}

/// Opening a terminal must fail instead of suspending the command forever.
#[test]
fn a_command_beside_a_terminal_has_none() {
    let cluster = Cluster::start();
    let words = "sh -c 'read line < /dev/tty; exit 5' < /dev/null";
    let mut script = at_terminal(&cluster, &cluster.path("terminal"), words);
    let ended = wait_for("its end", || script.try_wait().expect("a child"));
    assert_eq!(ended.code(), Some(5));
}

/// The command must stay in the foreground group, or reading the terminal would suspend it.
#[test]
fn at_a_terminal_the_command_reads_and_is_interrupted_as_ever() {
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
    keyboard.write_all(b"hello\n").expect("typed");
    shows("got hello");
    keyboard.write_all(b"\x03").expect("typed");
    let ended = wait_for("its end", || script.try_wait().expect("a child"));
    assert_eq!(ended.code(), Some(7));
    is_free(&cluster);
}

/// Nothing would be left to execute a retry.
#[test]
fn a_command_that_fails_is_not_retried_whatever_the_settings_say() {
    let cluster = Cluster::start();
    let mut settings = Settings::default();
    settings.universal_limits.default = vec![RetryLimit::new(3, 0).into()];
    cluster.put_settings(&settings);
    let script = "echo $FERMATA_PERMIT; exit 3";
    let said = exec(&cluster, &[], script).ends(3, "");
    let job = cluster.json(&["job", "show", said.out.trim()]);
    assert_eq!(
        (&job["state"], &job["code"]),
        (&json!("complete"), &json!(3))
    );
}

#[test]
fn the_leftover_warning_reaches_a_terminal_that_stops_background_output() {
    let cluster = Cluster::start();
    let log = cluster.path("terminal");
    let mut terminal = at_terminal(&cluster, &log, "sh -c 'stty tostop; sleep 600 &'");
    let status = wait_for("the end", || terminal.try_wait().expect("a child"));
    let shown = std::fs::read_to_string(log).expect("a log");
    assert!(
        status.success() && shown.contains("outlived the command"),
        "{shown}"
    );
}
