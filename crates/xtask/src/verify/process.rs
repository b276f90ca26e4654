//! What the standard library cannot do with processes: signals, limits, terminal, priority and CPU time.

#![expect(
    unsafe_code,
    reason = "these system calls have no safe wrappers in std"
)]

use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{io, mem, ptr};

use libc::c_int;

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes the command independent of how `verify` was started: it gets its own process group,
/// default signal handling, umask 022, the hard limit of open files, no input and no terminal.
pub(super) fn isolate(command: &mut Command) {
    let last_signal = libc::SIGRTMAX();
    command.process_group(0).stdin(Stdio::null());
    // SAFETY: the closure only makes system calls, with pointers to its own stack or to constants.
    unsafe {
        command.pre_exec(move || {
            for signal in 1..=last_signal {
                libc::signal(signal, libc::SIG_DFL);
            }
            libc::sigprocmask(libc::SIG_SETMASK, &mem::zeroed(), ptr::null_mut());
            libc::umask(0o022);
            let mut files: libc::rlimit = mem::zeroed();
            if libc::getrlimit(libc::RLIMIT_NOFILE, &mut files) == 0 {
                files.rlim_cur = files.rlim_max;
                libc::setrlimit(libc::RLIMIT_NOFILE, &files);
            }
            // Not `setsid`: with autogroup scheduling, priorities apply only within a session.
            let terminal = libc::open(c"/dev/tty".as_ptr(), libc::O_RDONLY | libc::O_CLOEXEC);
            if terminal >= 0 {
                libc::ioctl(terminal, libc::TIOCNOTTY);
            }
            Ok(())
        });
    }
}

/// Gives the command only the CPU time that other processes leave unused, if the kernel allows it.
pub(super) fn set_idle_priority(command: &mut Command) {
    // SAFETY: the closure makes one system call, with a pointer to its own stack.
    unsafe {
        command.pre_exec(|| {
            libc::sched_setscheduler(0, libc::SCHED_IDLE, &mem::zeroed());
            Ok(())
        });
    }
}

/// Reaps a child that has ended. Returns its status, and the CPU time that it and the descendants
/// that it has reaped have used.
pub(super) fn reap(child: &Child) -> io::Result<Option<(ExitStatus, Duration)>> {
    let mut status = 0;
    // SAFETY: `rusage` has only integers, and the call writes only to the two locals.
    let (pid, usage) = unsafe {
        let mut usage: libc::rusage = mem::zeroed();
        let pid = libc::wait4(
            child.id().cast_signed(),
            &mut status,
            libc::WNOHANG,
            &mut usage,
        );
        (pid, usage)
    };
    let seconds = |it: libc::timeval| it.tv_sec as f64 + it.tv_usec as f64 / 1e6;
    let cpu = Duration::from_secs_f64(seconds(usage.ru_utime) + seconds(usage.ru_stime));
    match pid {
        -1 => Err(io::Error::last_os_error()),
        0 => Ok(None),
        _ => Ok(Some((ExitStatus::from_raw(status), cpu))),
    }
}

/// Signals the process group of a child that was started with [`isolate`].
pub(super) fn signal_group(child: &Child, signal: c_int) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::killpg(child.id().cast_signed(), signal) };
}

/// Records termination signals, because Ctrl-C does not reach the children's process groups.
pub(super) fn catch_interrupts() {
    extern "C" fn record(_: c_int) {
        INTERRUPTED.store(true, Ordering::Relaxed);
    }
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
        // SAFETY: the handler only stores to an atomic.
        unsafe {
            // An ignored signal stays ignored, so that `nohup` works.
            if libc::signal(signal, libc::SIG_IGN) != libc::SIG_IGN {
                libc::signal(signal, record as *const () as libc::sighandler_t);
            }
        }
    }
}

pub(super) fn is_root() -> bool {
    // SAFETY: the call takes no arguments and cannot fail.
    unsafe { libc::geteuid() == 0 }
}

pub(super) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inherited_signal_state_and_umask_are_reset() {
        let mut command = Command::new("cat");
        // SAFETY: as in `isolate`.
        unsafe {
            command.pre_exec(|| {
                let mut all = mem::zeroed();
                libc::sigfillset(&mut all);
                libc::sigprocmask(libc::SIG_SETMASK, &all, ptr::null_mut());
                libc::signal(libc::SIGINT, libc::SIG_IGN);
                libc::umask(0o777);
                Ok(())
            });
        }
        isolate(&mut command);
        let output = command.arg("/proc/self/status").output().unwrap();
        let status = String::from_utf8(output.stdout).unwrap();
        let field = |name| {
            status
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
        };
        let mask = |name| u64::from_str_radix(field(name), 16).unwrap();
        assert_eq!(field("Umask:\t"), "0022");
        assert_eq!(mask("SigBlk:\t"), 0);
        // The C library reserves some signals above 31.
        assert_eq!(mask("SigIgn:\t") & 0x7fff_ffff, 0);
    }
}
