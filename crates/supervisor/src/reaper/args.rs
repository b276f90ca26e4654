//! Builds and parses the reaper's command line.

use std::ffi::{OsStr, OsString};
use std::process::Command;
use std::time::Duration;

use crate::sys::reexec::{KEEP_COMMAND, helper};

const OWN_GROUP: &str = "--own-group";
const INHERITED_GROUP: &str = "--beside-parent";
const IMMEDIATE: &str = "--at-once";
const ON_REQUEST: &str = "--ordered";
const FORK_SERVER: &str = "--in-copies";

/// The process group that a command runs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessGroup {
    /// A new process group and session, without a controlling terminal.
    New,
    /// The caller's process group.
    Inherited,
}

impl ProcessGroup {
    pub(super) fn flag(self) -> &'static str {
        match self {
            Self::New => OWN_GROUP,
            Self::Inherited => INHERITED_GROUP,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartMode {
    Immediate,
    /// Waits for an exec request on stdin.
    OnRequest,
    /// Never starts the command itself. Each fork waits for an exec request.
    ForkServer,
}

/// The reaper's command line.
#[derive(Debug)]
pub struct ReaperArgs<'a> {
    pub(super) parent: u32,
    pub(super) process_group: ProcessGroup,
    pub(super) mode: StartMode,
    /// How long leftover processes get to exit after a termination signal.
    pub(super) grace: Duration,
    pub(super) program: &'a OsStr,
    pub(super) arguments: &'a [OsString],
}

impl<'a> ReaperArgs<'a> {
    /// Parses the arguments after the subcommand. Returns `None` if they are malformed.
    pub fn read(argv: &'a [OsString]) -> Option<Self> {
        let [
            parent,
            process_group,
            when,
            grace_s,
            program,
            arguments @ ..,
        ] = argv
        else {
            return None;
        };
        Some(Self {
            parent: parent.to_str()?.parse().ok()?,
            process_group: match process_group.to_str()? {
                OWN_GROUP => ProcessGroup::New,
                INHERITED_GROUP => ProcessGroup::Inherited,
                _ => return None,
            },
            mode: match when.to_str()? {
                IMMEDIATE => StartMode::Immediate,
                ON_REQUEST => StartMode::OnRequest,
                FORK_SERVER => StartMode::ForkServer,
                _ => return None,
            },
            grace: Duration::from_secs(grace_s.to_str()?.parse().ok()?),
            program,
            arguments,
        })
    }
}

/// Builds a reaper that runs `argv` immediately. Both die with this process. After a termination
/// signal, leftover processes get `grace` to exit.
pub fn command(
    argv: &[OsString],
    process_group: ProcessGroup,
    grace: Duration,
) -> tokio::process::Command {
    reaper(process_group, IMMEDIATE, grace, argv).into()
}

/// Like [`command`], but the reaper waits for an exec request on stdin.
pub(crate) fn waiting_command(argv: &[OsString], grace: Duration) -> tokio::process::Command {
    reaper(ProcessGroup::New, ON_REQUEST, grace, argv).into()
}

/// Builds a reaper that only forks; see [`super::fork`].
pub(crate) fn fork_server_command(argv: &[OsString], grace: Duration) -> Command {
    reaper(ProcessGroup::New, FORK_SERVER, grace, argv)
}

fn reaper(process_group: ProcessGroup, when: &str, grace: Duration, argv: &[OsString]) -> Command {
    let mut command = helper(KEEP_COMMAND);
    command
        .arg(std::process::id().to_string())
        .arg(process_group.flag())
        .arg(when)
        .arg(grace.as_secs().to_string())
        .args(argv);
    command
}
