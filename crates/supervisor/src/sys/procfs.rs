//! Finds and signals descendant processes through `/proc`.
//!
//! A scan is not atomic and can miss new processes. To kill a tree, repeat until none are found.

use std::collections::BTreeMap;
use std::time::Duration;

use rustix::param::clock_ticks_per_second;
use rustix::process::{Pid, Signal, kill_process};
use rustix::time::clock_gettime;

use super::os::CLOCK;
use super::reexec::KEEP_COMMAND;
use super::signals::send;

/// How long to wait for killed processes to exit.
pub(crate) const KILL_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Fields between `session` and `starttime` in `/proc/PID/stat`.
const STARTED_AFTER_SESSION: usize = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) group: Pid,
    /// 0 if its leader is in another pid namespace.
    pub(crate) session: i32,
    /// Whether it is a zombie.
    pub(crate) is_dead: bool,
    /// Start time in clock ticks since boot.
    pub(crate) started: u64,
}

/// The current time in clock ticks since boot.
pub(crate) fn ticks() -> u64 {
    let now = clock_gettime(CLOCK);
    let per_second = clock_ticks_per_second();
    let (seconds, rest) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
    seconds * per_second + rest * per_second / 1_000_000_000
}

impl Process {
    /// Parses `/proc/PID/stat` into the parent's pid and the process. The name in parentheses may
    /// contain any character.
    fn from_stat(stat: &str) -> Option<(i32, Self)> {
        let pid = stat.split(' ').next()?.parse().ok()?;
        let (_, rest) = stat.rsplit_once(')')?;
        let mut fields = rest.split_ascii_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?.parse().ok()?;
        // A process that is being reaped has the group -1, and `Pid` asserts that it is not negative.
        let group = fields.next()?.parse().ok().filter(|group| *group > 0)?;
        let process = Self {
            pid: Pid::from_raw(pid)?,
            group: Pid::from_raw(group)?,
            session: fields.next()?.parse().ok()?,
            is_dead: matches!(state, "Z" | "X"),
            started: fields.nth(STARTED_AFTER_SESSION)?.parse().ok()?,
        };
        Some((parent, process))
    }
}

pub(crate) fn children(parent: Pid) -> Vec<Process> {
    let parent = parent.as_raw_nonzero().get();
    let children = all().filter(|(of, _)| *of == parent);
    children.map(|(_, child)| child).collect()
}

/// Reads the kernel's `children` list, which is much faster than a full scan. Empty on kernels
/// without that list.
pub(crate) fn own_children() -> Vec<Pid> {
    let tasks = std::fs::read_dir("/proc/self/task").into_iter().flatten();
    let mut found = Vec::new();
    for task in tasks.flatten() {
        let children = std::fs::read_to_string(task.path().join("children")).unwrap_or_default();
        let children = children.split_ascii_whitespace();
        found.extend(children.filter_map(|pid| Pid::from_raw(pid.parse().ok()?)));
    }
    found
}

pub(crate) fn kill_own_children() {
    for child in own_children() {
        // The full scan reports processes that cannot be signalled.
        let _ = kill_process(child, Signal::KILL);
    }
}

/// The command name of a process, escaped for printing.
pub(crate) fn name(pid: Pid) -> Option<String> {
    let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
    Some(name.trim_end().escape_debug().to_string())
}

/// The live descendants of `roots`. Reapers of a nested `fermata exec` or worker, and their trees,
/// are included only on request.
pub(crate) fn descendants(
    roots: impl IntoIterator<Item = Pid>,
    include_reapers: bool,
) -> Vec<Process> {
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    for (parent, process) in all().filter(|(_, process)| !process.is_dead) {
        children.entry(parent).or_default().push(process);
    }
    let roots = roots.into_iter().map(|root| root.as_raw_nonzero().get());
    let mut next: Vec<i32> = roots.collect();
    let mut found = Vec::new();
    while let Some(parent) = next.pop() {
        for child in children.remove(&parent).unwrap_or_default() {
            if include_reapers || !is_reaper(child.pid) {
                next.push(child.pid.as_raw_nonzero().get());
                found.push(child);
            }
        }
    }
    found
}

/// The members of a process group, including zombies.
pub(crate) fn members(group: Pid) -> impl Iterator<Item = Process> {
    all().filter_map(move |(_, process)| (process.group == group).then_some(process))
}

/// Whether a process group has members, and all of them are zombies.
pub(crate) fn has_only_zombies(group: Pid) -> bool {
    let mut members = members(group).peekable();
    members.peek().is_some() && members.all(|member| member.is_dead)
}

pub(crate) fn own_session() -> Option<i32> {
    let stat = std::fs::read("/proc/self/stat").ok()?;
    Some(
        Process::from_stat(&String::from_utf8_lossy(&stat))?
            .1
            .session,
    )
}

fn all() -> impl Iterator<Item = (i32, Process)> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let name = entry.file_name();
        let is_process = name.to_str()?.bytes().all(|byte| byte.is_ascii_digit());
        // The process may have exited since the directory was listed.
        let stat = is_process.then(|| std::fs::read(entry.path().join("stat")).ok());
        Process::from_stat(&String::from_utf8_lossy(&stat??))
    })
}

pub(crate) fn is_reaper(pid: Pid) -> bool {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0).nth(1) == Some(KEEP_COMMAND.as_bytes())
}

/// Kills the live descendants and returns their number. Repeat until it is zero.
pub(crate) fn kill_descendants(roots: impl IntoIterator<Item = Pid>) -> usize {
    let left = descendants(roots, true);
    for process in &left {
        send(process.pid, Signal::KILL);
    }
    left.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn unreaped_child_leaves_a_group_of_zombies() {
        use rustix::process::{WaitId, WaitIdOptions, waitid};
        use std::os::unix::process::CommandExt;

        let mut command = std::process::Command::new("sleep");
        let mut child = command.arg("600").process_group(0).spawn().unwrap();
        let group = Pid::from_child(&child);
        assert!(!has_only_zombies(group));
        child.kill().unwrap();
        let unreaped = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(group), unreaped).unwrap();
        assert!(has_only_zombies(group));
        child.wait().unwrap();
        assert!(!has_only_zombies(group));
    }

    #[test]
    fn parses_stat_with_any_process_name() {
        let pid = |number| Pid::from_raw(number).expect("a number");
        let read =
            Process::from_stat("17 (a) b (c) S 4 15 9 0 -1 0 1 2 3 4 5 6 7 8 20 0 1 0 777 5");
        let expected = Process {
            pid: pid(17),
            group: pid(15),
            session: 9,
            is_dead: false,
            started: 777,
        };
        assert_eq!(read, Some((4, expected)));
        let dead = Process {
            is_dead: true,
            ..expected
        };
        assert_eq!(
            Process::from_stat("17 (sh) Z 4 15 9 0 -1 0 1 2 3 4 5 6 7 8 20 0 1 0 777 5"),
            Some((4, dead))
        );
        let reaped = "17 (true) X 0 -1 -1 0 -1 0 1 2 3 4 5 6 7 8 20 0 0 0 777 5";
        assert_eq!(Process::from_stat(reaped), None);
        assert_eq!(Process::from_stat(""), None);
    }
}
