//! The supervisor's portable back end, which macOS uses.

use rustix::process::Signal;

use crate::harness::{
    Cluster, Process, is_alive, kill, use_process_groups, wait_for_exit, wait_for_line,
};

/// Repeats tests of other modules on this back end.
macro_rules! on_process_groups {
    ($($(#[$attribute:meta])* $module:ident::$test:ident,)*) => {$(
        #[test]
        $(#[$attribute])*
        fn $test() {
            use_process_groups();
            crate::$module::$test();
        }
    )*};
}

on_process_groups! {
    exec::command_inherits_stdio_and_returns_its_exit_code,
    exec::exit_codes_match_the_help,
    exec::signals_are_forwarded_and_a_second_one_kills,
    exec::descendants_may_clean_up_after_a_signal,
    exec::suspended_command_can_be_terminated,
    exec::exit_is_detected_with_sigchld_ignored,
    exec::leftover_processes_are_killed,
    exec::cancelled_command_is_stopped,
    exec::suspended_watchdog_does_not_block_exit,
    exec::killing_exec_kills_its_command,
    #[ignore = "needs script"]
    exec::terminal_is_unavailable_if_stdin_is_redirected,
    #[ignore = "needs script"]
    exec::terminal_input_and_ctrl_c_reach_the_command,
    #[ignore = "needs script"]
    exec::terminal_ctrl_c_before_the_spawn_is_delivered,
    leftover_processes::exec_lets_a_process_substitution_finish,
    leftover_processes::exec_fails_if_it_kills_background_work,
    leftover_processes::background_work_fails_the_job_without_a_retry,
    leftover_processes::failed_command_keeps_its_code_error_and_retries,
    leftover_processes::the_watchdog_still_covers_leftovers,
    shutdown::worker_kills_its_jobs_when_its_lease_expires,
    shutdown::watchdog_kills_the_jobs_of_a_suspended_worker,
    workers::command_receives_job_params_and_environment,
    workers::worker_raises_its_open_file_limit_but_jobs_keep_theirs,
    workers::exit_codes_follow_shell_conventions,
    workers::command_ignoring_sigterm_is_killed_after_the_grace_period,
    workers::killing_the_worker_kills_the_process_tree,
    workers::cancel_works_with_a_suspended_reaper,
}

/// Runs the script under `fermata exec`, and returns the line that it writes to the file `$0`.
fn start(cluster: &Cluster, script: &str) -> (Process, String) {
    use_process_groups();
    let pids = cluster.path("pids");
    let mut command = cluster.client();
    command.args(["exec", "--key", "k", "--max", "1", "--", "sh", "-c", script]);
    let exec = Process::start(command.arg(&pids), cluster.path("log"));
    (exec, wait_for_line(&pids))
}

#[test]
fn guard_kills_the_group_of_a_killed_reaper() {
    let cluster = Cluster::start();
    let (mut exec, pids) = start(&cluster, "sleep 600 & echo $$ $! > $0; wait");
    kill("-KILL", &exec.oldest_child("keep-command"));
    exec.assert_exit(137);
    pids.split_whitespace().for_each(wait_for_exit);
}

#[test]
fn reaper_notices_that_its_parent_and_the_watchdog_died() {
    let cluster = Cluster::start();
    let (mut exec, pids) = start(&cluster, "sleep 600 & echo $$ $! > $0; wait");
    kill("-KILL", &exec.oldest_child("watch-commands"));
    exec.signal(Signal::KILL);
    exec.wait();
    pids.split_whitespace().for_each(wait_for_exit);
}

/// The documented limit. It also shows that these tests select the back end.
#[test]
fn descendant_that_leaves_the_group_survives() {
    let cluster = Cluster::start();
    let script = r#"setsid sh -c 'echo $$ > $0; exec sleep 600' $0 & wait"#;
    let (mut exec, detached) = start(&cluster, script);
    exec.signal(Signal::TERM);
    exec.assert_exit(143);
    assert!(is_alive(&detached));
    kill("-KILL", &detached);
}
