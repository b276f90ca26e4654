//! Full, slow and failing disks.
//!
//! A [`SmallDisk`] is a tmpfs that can shrink to its contents. A [`FaultyDisk`] uses `strace` to
//! delay or fail the syncs of a running process, which also slows its other system calls. Both need
//! root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::fs::statvfs;
use rustix::process::{Pid, Signal, kill_process};

use crate::wait::{DEADLINE, wait_for};

/// The free space on a full disk: less than the next write needs.
const LEFT_BYTES: u64 = 8 << 10;

/// A tmpfs that is unmounted on drop. After a failure, its contents are copied to `PATH.kept`.
#[derive(Debug)]
pub struct SmallDisk {
    path: PathBuf,
    bytes: u64,
}

impl SmallDisk {
    /// Creates `path` and mounts a tmpfs of `bytes` on it.
    #[must_use]
    pub fn mount(path: &Path, bytes: u64) -> Self {
        fs::create_dir_all(path).expect("a directory");
        let size = format!("size={bytes}");
        run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs"], path);
        Self {
            path: path.to_owned(),
            bytes,
        }
    }

    /// Shrinks the disk to its contents.
    pub fn fill(&self) {
        self.leave_free(LEFT_BYTES);
    }

    /// Resizes the disk to its contents and `bytes` of free space.
    pub fn leave_free(&self, bytes: u64) {
        let now = statvfs(&self.path).expect("a file system");
        let used = (now.f_blocks - now.f_bfree) * now.f_frsize;
        self.resize(used + bytes);
    }

    /// Restores the original size.
    pub fn restore_size(&self) {
        self.resize(self.bytes);
    }

    /// Remounts the disk read-only.
    pub fn make_read_only(&self) {
        run("mount", &["-o", "remount,ro"], &self.path);
    }

    /// Remounts the disk writable.
    pub fn make_writable(&self) {
        run("mount", &["-o", "remount,rw"], &self.path);
    }

    fn resize(&self, bytes: u64) {
        let size = format!("remount,size={bytes}");
        run("mount", &["-o", &size], &self.path);
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut kept = self.path.clone().into_os_string();
            kept.push(".kept");
            // An error here must not hide the test's failure.
            let _ = Command::new("cp")
                .arg("-a")
                .arg(&self.path)
                .arg(&kept)
                .status();
        }
        // Unmount lazily, because a process may still use the disk.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn run(program: &str, arguments: &[&str], path: &Path) {
    let output = Command::new(program).args(arguments).arg(path).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}"));
    assert!(
        output.status.success(),
        "{program} {} {}: {}\nThis needs root.",
        arguments.join(" "),
        path.display(),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// A fault of a disk.
#[derive(Clone, Copy, Debug)]
pub enum DiskFault {
    /// Each sync is delayed by this time.
    Slow(Duration),
    /// Each sync fails.
    Failing,
}

/// An injected disk fault, which lasts until this is dropped.
#[derive(Debug)]
pub struct FaultyDisk {
    process: u32,
    strace: Child,
}

impl FaultyDisk {
    /// Attaches `strace` to the process, and waits until the fault is active.
    pub async fn attach(process: u32, fault: DiskFault) -> Self {
        let injected = match fault {
            DiskFault::Slow(delay) => format!("delay_enter={}", delay.as_micros()),
            DiskFault::Failing => "error=EIO".to_owned(),
        };
        let syncs = "fdatasync,fsync,sync_file_range";
        let strace = Command::new("strace")
            .args(["-f", "-qq", "-o", "/dev/null", "-e"])
            .arg(format!("trace={syncs}"))
            .args(["-e", &format!("inject={syncs}:{injected}")])
            .args(["-p", &process.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        let strace = strace.unwrap_or_else(|error| panic!("strace: {error}; install it"));
        let mut disk = Self { process, strace };
        wait_for("strace is attached to every thread", DEADLINE, async || {
            let ended = disk.strace.try_wait().expect("a child");
            assert_eq!(ended, None, "strace cannot attach to process {process}");
            all_traced(process).then_some(())
        })
        .await;
        disk
    }

    /// Removes the fault, and waits until `strace` has detached.
    pub async fn detach(self) {
        let process = self.process;
        drop(self);
        wait_for("strace has detached", DEADLINE, async || {
            (!is_traced(&format!("/proc/{process}/status"))).then_some(())
        })
        .await;
    }
}

impl Drop for FaultyDisk {
    fn drop(&mut self) {
        let pid = i32::try_from(self.strace.id()).ok().and_then(Pid::from_raw);
        if let Some(pid) = pid {
            // SIGTERM makes strace detach. It may already have exited.
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = self.strace.wait();
    }
}

/// Whether each thread of a process is traced.
fn all_traced(process: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{process}/task")) else {
        return false;
    };
    let mut threads = threads.filter_map(Result::ok);
    threads.all(|thread| is_traced(&thread.path().join("status").display().to_string()))
}

fn is_traced(status: &str) -> bool {
    let status = fs::read_to_string(status).unwrap_or_default();
    let tracer = status.lines().find_map(|it| it.strip_prefix("TracerPid:"));
    tracer.is_some_and(|tracer| tracer.trim() != "0")
}
