//! Runs the binary in a clean environment, waits for its output and stops it when the test ends.

use std::cell::Cell;
use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::time::{Duration, Instant};

use fermata_api::settings::Settings;
use fermata_client::Client;
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, prlimit};
use serde_json::Value;
use tempfile::TempDir;

/// Timeout for every wait.
const DEADLINE: Duration = Duration::from_secs(30);

thread_local! {
    static USES_PROCESS_GROUPS: Cell<bool> = const { Cell::new(false) };
}

/// Selects the supervisor's portable back end for the rest of this test.
pub(crate) fn use_process_groups() {
    USES_PROCESS_GROUPS.set(true);
}

/// The binary, with a clean environment.
pub(crate) fn fermata() -> Command {
    isolated(env!("CARGO_BIN_EXE_fermata"))
}

/// The binary, executed by a shell after a setup command.
pub(crate) fn fermata_after(script: &str) -> Command {
    let script = format!("set -e; {script}; exec \"$0\" \"$@\"");
    let mut command = isolated("sh");
    command.args(["-c", &script, env!("CARGO_BIN_EXE_fermata")]);
    command
}

/// A command with a minimal environment and default signal handling, also under plain `cargo test`.
#[expect(unsafe_code, reason = "std cannot reset a child's signals")]
pub(crate) fn isolated(binary: &str) -> Command {
    const INHERITED: [&str; 4] = ["PATH", "HOME", "TMPDIR", "LD_LIBRARY_PATH"];
    let inherited = std::env::vars_os().filter(|(name, _)| INHERITED.iter().any(|it| name == it));
    let mut command = Command::new(binary);
    command.env_clear().envs(inherited).stdin(Stdio::null());
    command.env("TZ", "UTC").env("SHELL", "/bin/sh");
    if USES_PROCESS_GROUPS.get() {
        command.env("FERMATA_PORTABLE_SUPERVISOR", "1");
    }
    let last_signal = libc::SIGRTMAX();
    // SAFETY: the closure only makes async-signal-safe calls, with a pointer to its own stack.
    unsafe {
        command.pre_exec(move || {
            for signal in 1..=last_signal {
                libc::signal(signal, libc::SIG_DFL);
            }
            libc::sigprocmask(libc::SIG_SETMASK, &std::mem::zeroed(), std::ptr::null_mut());
            Ok(())
        });
    }
    command
}

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Outcome {
    /// Parses stdout as JSON.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }

    /// Asserts the exit code and a substring of the output.
    pub(crate) fn assert_exit(self, code: i32, with: &str) -> Self {
        assert_eq!(self.code, Some(code), "{self:?}");
        let all = format!("{}{}", self.stdout, self.stderr);
        assert!(all.contains(with), "{with:?} is not in {self:?}");
        self
    }
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs a command and captures its output.
pub(crate) fn capture(command: &mut Command) -> Outcome {
    command.output().expect("the binary runs").into()
}

/// Runs the binary with these arguments.
pub(crate) fn run(args: &[&str]) -> Outcome {
    capture(fermata().args(args))
}

/// Splits a command line that has no quoting.
pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Polls until the closure returns a value.
pub(crate) fn wait_for<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let since = Instant::now();
    loop {
        if let Some(value) = check() {
            return value;
        }
        assert!(since.elapsed() < DEADLINE, "timed out waiting for {what}");
        pause();
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the polling interval of `wait_for`"
)]
fn pause() {
    std::thread::sleep(Duration::from_millis(10));
}

/// A background process that is killed when the test ends.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
    signalled_at: Cell<Option<Instant>>,
}

/// Signals this far apart are not debounced.
const DEBOUNCE_INTERVAL: Duration = Duration::from_millis(250);

impl Process {
    /// Starts the command with its stderr in `log`.
    pub(crate) fn start(command: &mut Command, log: PathBuf) -> Self {
        let file = File::create(&log).expect("a log");
        let child = command.stdout(Stdio::null()).stderr(file).spawn();
        Self {
            child: child.expect("the binary runs"),
            log,
            signalled_at: Cell::default(),
        }
    }

    /// Sends a signal late enough to count as a separate one.
    pub(crate) fn signal(&self, signal: Signal) {
        if let Some(last) = self.signalled_at.get() {
            wait_for("the debounce interval", || {
                (last.elapsed() > DEBOUNCE_INTERVAL).then_some(())
            });
        }
        self.signal_now(signal);
        self.signalled_at.set(Some(Instant::now()));
    }

    /// Sets the open file limit and returns the previous one.
    pub(crate) fn set_open_file_limit(&self, files: Option<u64>) -> Option<u64> {
        let process = Some(Pid::from_child(&self.child));
        let given = getrlimit(Resource::Nofile);
        let limit = Rlimit {
            current: files,
            ..given
        };
        let before = prlimit(process, Resource::Nofile, limit);
        before.expect("a permitted limit").current
    }

    /// Sends a signal at once.
    pub(crate) fn signal_now(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.expect("a process id"), signal).expect("a running process");
    }

    /// The pid of the oldest child whose command line contains the word.
    pub(crate) fn oldest_child(&self, word: &str) -> String {
        wait_for(word, || self.children(word).min()).1.to_string()
    }

    /// The pid of the newest such child.
    pub(crate) fn newest_child(&self, word: &str) -> String {
        wait_for(word, || self.children(word).max()).1.to_string()
    }

    /// The start time and id of each child whose command line contains `word`.
    fn children(&self, word: &str) -> impl Iterator<Item = (u64, u32)> {
        // Fields of /proc/PID/stat, counted from the one after the command name.
        const PARENT: usize = 1;
        const START_TIME: usize = 19;
        let parent = self.child.id().to_string();
        let entries = std::fs::read_dir("/proc").expect("/proc is mounted");
        entries.flatten().filter_map(move |entry| {
            let pid = entry.file_name().to_str()?.parse().ok()?;
            let read = |name| std::fs::read_to_string(entry.path().join(name)).ok();
            let stat = read("stat")?;
            let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
            let matches = fields[PARENT] == parent && read("cmdline")?.contains(word);
            matches.then_some((fields[START_TIME].parse().ok()?, pid))
        })
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).expect("a log")
    }

    /// Waits until the log contains the text.
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_for(text, || self.log().contains(text).then_some(()));
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        let child = &mut self.child;
        wait_for("the process to exit", || child.try_wait().expect("a child"))
    }

    /// Waits for the process to exit and asserts its exit code.
    pub(crate) fn assert_exit(&mut self, code: i32) {
        let status = self.wait();
        assert_eq!(status.code(), Some(code), "{status}; {}", self.log());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A node with its own data directory and ports.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) process: Process,
    pub(crate) url: String,
    pub(crate) address: String,
    pub(crate) peer: String,
}

impl Node {
    /// Starts a node and waits until it is ready.
    pub(crate) fn start(directory: &Path, id: u64, flags: &[&str]) -> Self {
        Self::start_from(fermata(), directory, id, flags)
    }

    /// Starts a node from a custom command.
    pub(crate) fn start_from(
        mut command: Command,
        directory: &Path,
        id: u64,
        flags: &[&str],
    ) -> Self {
        let ready = directory.join(format!("ready-{id}"));
        // A killed node leaves its ready file behind.
        let _ = std::fs::remove_file(&ready);
        command
            .args(["serve", "--id", &id.to_string()])
            .args(["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"])
            // Long enough that a busy machine causes no elections.
            .args(["--heartbeat-ms", "150", "--election-timeout-ms", "800"])
            .arg("--data")
            .arg(directory.join(format!("node-{id}")))
            .arg("--ready-file")
            .arg(&ready)
            .args(flags);
        let mut process = Process::start(&mut command, directory.join(format!("node-{id}.log")));
        let addresses: Value = wait_for("the ready file", || {
            if let Some(status) = process.child.try_wait().expect("a child") {
                panic!("the node exited with {status}: {}", process.log());
            }
            let text = std::fs::read_to_string(&ready).ok()?;
            Some(serde_json::from_str(&text).expect("a whole ready file"))
        });
        let text = |name: &str| addresses[name].as_str().expect(name).to_owned();
        Self {
            process,
            url: text("client_url"),
            address: text("client_address"),
            peer: text("peer_address"),
        }
    }
}

/// A single-node cluster in a temporary directory.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) directory: TempDir,
    pub(crate) node: Node,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        let directory = TempDir::new().expect("a directory");
        let node = Node::start(directory.path(), 1, &["--bootstrap"]);
        Self { directory, node }
    }

    /// A node that holds the format of the previous release, with the contents of that release's backup.
    /// That cluster required keys, so requests need the bootstrap `key`.
    pub(crate) fn held(key: &str) -> Self {
        const BACKUP: &str = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../replica/tests/fixtures/backups/0.8.0.backup"
        );
        let directory = TempDir::new().expect("a directory");
        let data = directory.path().join("node-1");
        run(&["restore", BACKUP, "--data", &data.to_string_lossy()]).assert_exit(0, "node 1");
        let mut command = fermata();
        command.env("FERMATA_BOOTSTRAP_KEY", key);
        let flags = ["--hold-format", "--auth", "optional"];
        let node = Node::start_from(command, directory.path(), 1, &flags);
        Self { directory, node }
    }

    /// Adds nodes 2 and 3, and waits until they vote.
    pub(crate) fn add_voters(&self) -> [Node; 2] {
        self.add_voters_from(|_| fermata())
    }

    pub(crate) fn add_voters_from(&self, command: impl Fn(u64) -> Command) -> [Node; 2] {
        let join = ["--join", &self.node.peer];
        let nodes =
            [2, 3].map(|id| Node::start_from(command(id), self.directory.path(), id, &join));
        wait_for("three voters", || {
            let outcome = self.run(&["--output", "json", "cluster", "status"]);
            let status = (outcome.code == Some(0)).then(|| outcome.json())?;
            let nodes = status["nodes"].as_array()?.iter();
            (nodes.filter(|node| node["voter"] == true).count() == 3).then_some(())
        });
        nodes
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Writes a file and returns its path.
    pub(crate) fn file(&self, name: &str, text: &str) -> String {
        let path = self.path(name);
        std::fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    /// Applies definitions in YAML.
    pub(crate) fn apply_yaml(&self, text: &str) {
        self.run(&["apply", "-f", &self.file("definitions.yaml", text)])
            .assert_exit(0, "");
    }

    /// The lines of a job's log.
    pub(crate) fn job_log(&self, id: &str) -> Vec<String> {
        let job = self.json(&["job", "show", id]);
        let lines = job["meta"].as_array().expect("a log").iter();
        Vec::from_iter(lines.map(|line| line["text"].as_str().expect("text").to_owned()))
    }

    /// The binary as a client of this cluster.
    pub(crate) fn client(&self) -> Command {
        let mut command = fermata();
        command.env("FERMATA_URL", &self.node.url);
        command
    }

    pub(crate) fn put_settings(&self, settings: &Settings) {
        let client = Client::connect([&self.node.url]).expect("a URL");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let settings = runtime.block_on(client.put_settings(settings));
        settings.expect("settings");
    }

    /// Runs a client with these arguments.
    pub(crate) fn run(&self, args: &[&str]) -> Outcome {
        capture(self.client().args(args))
    }

    /// Runs a client with space-separated arguments.
    pub(crate) fn run_line(&self, line: &str) -> Outcome {
        self.run(&words(line))
    }

    /// Runs a client and parses its JSON output.
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        let outcome = self.run(&[&["--output", "json"], args].concat());
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        outcome.json()
    }

    /// Starts a worker that executes a shell script for each job, and waits until it polls.
    pub(crate) fn worker(&self, worker: &str, options: &[&str], script: &str) -> Process {
        self.worker_with_argv(worker, options, &["sh", "-c", script])
    }

    /// Starts a worker with an arbitrary job command.
    pub(crate) fn worker_with_argv(
        &self,
        worker: &str,
        options: &[&str],
        argv: &[&str],
    ) -> Process {
        self.worker_from(fermata(), worker, options, argv)
    }

    /// Starts a worker from a custom command.
    pub(crate) fn worker_from(
        &self,
        mut command: Command,
        worker: &str,
        options: &[&str],
        argv: &[&str],
    ) -> Process {
        command
            .env("FERMATA_URL", &self.node.url)
            .args(["worker", "--server", worker])
            .args(options)
            .arg("--")
            .args(argv);
        let log = self.path(&format!("worker-{worker}-{}.log", next_number()));
        let process = Process::start(&mut command, log);
        wait_for("the worker's first poll", || {
            let workers = self.json(&["server", "list"]);
            let mut workers = workers["items"].as_array().into_iter().flatten();
            let is_online = |s: &Value| s["id"] == worker && s["online"] == true;
            workers.any(is_online).then_some(())
        });
        process
    }

    /// Waits until the job is in this state.
    pub(crate) fn wait_for_state(&self, id: &str, state: &str) -> Value {
        wait_for(state, || {
            let job = self.json(&["job", "show", id]);
            (job["state"] == state).then_some(job)
        })
    }
}

/// Runs a client, and asserts its success and a substring of its output.
pub(crate) fn ok(cluster: &Cluster, line: &str, with: &str) -> Outcome {
    cluster.run_line(line).assert_exit(0, with)
}

/// A number that is unique within this process.
fn next_number() -> u64 {
    static LAST: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    LAST.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

/// Sends a signal, as in `-KILL`, to any process.
pub(crate) fn kill(signal: &str, pid: &str) {
    // The shell builtin works without procps.
    capture(isolated("sh").args(["-c", &format!("kill {signal} {pid}")])).assert_exit(0, "");
}

/// Whether a process exists and is not a zombie.
pub(crate) fn is_alive(pid: &str) -> bool {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{}/stat", pid.trim())) else {
        return false;
    };
    let state = stat
        .rsplit(") ")
        .next()
        .and_then(|rest| rest.chars().next());
    state != Some('Z')
}

/// Waits until a process is gone.
pub(crate) fn wait_for_exit(pid: &str) {
    wait_for("the process to exit", || (!is_alive(pid)).then_some(()));
}

/// Waits until a file ends with a newline, and returns its text.
pub(crate) fn wait_for_line(path: &Path) -> String {
    wait_for("a line in a file", || {
        let text = std::fs::read_to_string(path).ok()?;
        text.ends_with('\n').then_some(text)
    })
}
