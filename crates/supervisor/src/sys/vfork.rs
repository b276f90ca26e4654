//! Spawns a job's command without copying the reaper's memory, which would cost a sixth of a short job.
//!
//! `posix_spawn` works in the same way, but cannot set a parent-death signal.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr, c_char, c_int, c_void};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::process::Command;
use std::{env, io, mem, ptr};

use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitOptions, getpid, setsid, waitpid};

use super::os;

/// `execvpe` also copies the argument pointers to the stack, to run a script that names no interpreter.
const STACK_BYTES_MIN: usize = 64 * 1024;
const CODE_NOT_EXECUTED: c_int = 127;

/// What the child reads and writes, in the memory that it shares with the reaper.
struct Child {
    arguments: Vec<*const c_char>,
    variables: Vec<*const c_char>,
    reaper: Pid,
    error: Option<io::Error>,
}

/// Runs the program in a new session, with the command's arguments and variables. Linux kills it when the
/// reaper exits. The caller must have only one thread.
#[expect(unsafe_code, reason = "no safe API runs code between vfork and exec")]
pub(crate) fn spawn_in_session(command: &Command) -> io::Result<Pid> {
    let arguments = [command.get_program()]
        .into_iter()
        .chain(command.get_args());
    let arguments = c_strings(arguments.map(|it| it.as_bytes().to_vec()))?;
    let variables = c_strings(environment(command))?;
    let mut child = Child {
        arguments: pointers(&arguments),
        variables: pointers(&variables),
        reaper: getpid(),
        error: None,
    };
    // The elements are as large as the stack's alignment.
    let length = STACK_BYTES_MIN / size_of::<u128>() + arguments.len();
    let mut stack = Box::<[u128]>::new_uninit_slice(length);
    // SAFETY: this thread is suspended until the child has executed its program or exited, so `child` and
    // the stack outlive their use there. Signals are blocked, so that no handler runs in the child.
    let pid = unsafe {
        let (mut all, mut before) = (mem::zeroed(), mem::zeroed());
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, &raw mut before);
        let top = stack.as_mut_ptr_range().end.cast();
        let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
        let pid = libc::clone(run_child, top, flags, (&raw mut child).cast());
        let pid = Pid::from_raw(pid.max(0)).ok_or_else(io::Error::last_os_error);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const before, ptr::null_mut());
        pid?
    };
    let Some(error) = child.error else {
        return Ok(pid);
    };
    retry_on_intr(|| waitpid(Some(pid), WaitOptions::empty()))?;
    Err(error)
}

#[expect(unsafe_code, reason = "runs between vfork and exec")]
extern "C" fn run_child(child: *mut c_void) -> c_int {
    // SAFETY: the reaper is suspended, so nothing else uses its `Child`.
    let child = unsafe { &mut *child.cast::<Child>() };
    let error = prepare(child.reaper).err().unwrap_or_else(|| {
        // SAFETY: both lists end with a null pointer. No handler is left that could run in shared memory.
        unsafe {
            for signal in 1..=libc::SIGSYS {
                // Rust ignores SIGPIPE for itself. Any other ignored signal stays so, as under `nohup`.
                if signal == libc::SIGPIPE || !super::signals::is_ignored(signal) {
                    libc::signal(signal, libc::SIG_DFL);
                }
            }
            let mut none = mem::zeroed();
            libc::sigemptyset(&raw mut none);
            libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut());
            let (arguments, variables) = (child.arguments.as_ptr(), child.variables.as_ptr());
            libc::execvpe(*arguments, arguments, variables);
        }
        io::Error::last_os_error()
    });
    child.error = Some(error);
    CODE_NOT_EXECUTED
}

fn prepare(reaper: Pid) -> io::Result<()> {
    os::tie_to_reaper(reaper)?;
    setsid()?;
    Ok(())
}

/// Each is `NAME=VALUE`.
fn environment(command: &Command) -> impl Iterator<Item = Vec<u8>> {
    let changes = BTreeMap::from_iter(command.get_envs());
    let inherited = env::vars_os().filter(move |(name, _)| !changes.contains_key(&**name));
    let entry = |name: &OsStr, value: &OsStr| [name, value].join(OsStr::new("=")).into_vec();
    let set = command
        .get_envs()
        .filter_map(move |(name, value)| Some(entry(name, value?)));
    inherited
        .map(move |(name, value)| entry(&name, &value))
        .chain(set)
}

fn c_strings(texts: impl Iterator<Item = Vec<u8>>) -> io::Result<Vec<CString>> {
    Ok(texts.map(CString::new).collect::<Result<_, _>>()?)
}

fn pointers(strings: &[CString]) -> Vec<*const c_char> {
    strings
        .iter()
        .map(|it| it.as_ptr())
        .chain([ptr::null()])
        .collect()
}
