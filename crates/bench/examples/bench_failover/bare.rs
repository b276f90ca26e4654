//! Bare openraft: three processes of the `bare_openraft` example, with the same timers.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use fermata_e2e::{DEADLINE, Process, free_addresses, wait_for};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::contender::{Backoff, Contender, Submitter};

const MEMBERS: usize = 3;
/// A member that lags by at most this many in-flight entries counts as caught up.
const LAG_MAX: u64 = 16;
/// The same response timeout as in `fermata_client`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Bare {
    binary: PathBuf,
    members: Vec<Option<Process>>,
    peers: Vec<SocketAddr>,
    clients: Vec<SocketAddr>,
    directory: TempDir,
}

impl Bare {
    /// Starts the members. Their binary is in the same directory as this one.
    pub(crate) async fn start() -> Self {
        let own = std::env::current_exe().expect("the path of this binary");
        let mut addresses = free_addresses(2 * MEMBERS);
        let mut bare = Self {
            binary: own.with_file_name("bare_openraft"),
            members: (0..MEMBERS).map(|_| None).collect(),
            clients: addresses.split_off(MEMBERS),
            peers: addresses,
            directory: tempfile::tempdir().expect("a temporary directory"),
        };
        for member in 1..=MEMBERS {
            bare.start_member(member);
        }
        bare.wait_until_caught_up().await;
        bare
    }

    fn start_member(&mut self, member: usize) {
        let all = |addresses: &[SocketAddr]| {
            let texts: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
            texts.join(",")
        };
        let name = format!("bare-{member}");
        let mut command = Command::new(&self.binary);
        command.arg(member.to_string());
        command.arg(self.directory.path().join(&name));
        command.args([all(&self.peers), all(&self.clients)]);
        let process = Process::start(&name, command, self.directory.path());
        self.members[member - 1] = Some(process);
    }

    /// The leader that a member reports, and its applied index.
    async fn status(&self, member: usize) -> Option<(usize, u64)> {
        let mut connection = None;
        let request = exchange(&mut connection, self.clients[member - 1], "status");
        let response = timeout(RESPONSE_TIMEOUT, request).await.ok()?.ok()?;
        let (leader, applied) = response.strip_prefix("status ")?.split_once(' ')?;
        Some((leader.parse().ok()?, applied.parse().ok()?))
    }
}

impl Contender for Bare {
    type Submitter = BareSubmitter;

    const NAME: &str = "bare openraft";

    fn submitter(&self) -> BareSubmitter {
        BareSubmitter {
            members: self.clients.clone(),
            target: rand::random_range(0..MEMBERS),
            connection: None,
        }
    }

    async fn wait_until_caught_up(&mut self) -> u64 {
        wait_for(
            "all openraft members have caught up",
            DEADLINE,
            async || {
                let mut statuses = Vec::new();
                for member in 1..=MEMBERS {
                    statuses.push(self.status(member).await?);
                }
                let leader = statuses[0].0;
                let last = statuses.get(leader.checked_sub(1)?)?.1;
                let follows = |(redirect, applied): &(usize, u64)| {
                    *redirect == leader && *applied + LAG_MAX >= last
                };
                statuses.iter().all(follows).then_some(leader as u64)
            },
        )
        .await
    }

    async fn kill(&mut self, member: u64) {
        let process = self.members[member as usize - 1].take();
        process.expect("a running member").kill().await;
    }

    async fn start(&mut self, member: u64) {
        self.start_member(member as usize);
    }
}

/// A connection to a member, opened on first use.
type Connection = Option<BufReader<TcpStream>>;

/// Sends one line and returns the response without its newline.
async fn exchange(connection: &mut Connection, at: SocketAddr, what: &str) -> io::Result<String> {
    // Taken out during use, so that a broken connection is never reused.
    let mut stream = match connection.take() {
        Some(stream) => stream,
        None => {
            let stream = TcpStream::connect(at).await?;
            stream.set_nodelay(true)?;
            BufReader::new(stream)
        }
    };
    stream.write_all(format!("{what}\n").as_bytes()).await?;
    let mut response = String::new();
    if stream.read_line(&mut response).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    *connection = Some(stream);
    Ok(response.trim_end().to_owned())
}

pub(crate) struct BareSubmitter {
    members: Vec<SocketAddr>,
    /// The index of the member that gets the next request.
    target: usize,
    connection: Connection,
}

impl BareSubmitter {
    fn switch_to(&mut self, target: usize) {
        self.target = target;
        self.connection = None;
    }

    /// Follows one redirect, because a fermata follower would forward the request.
    async fn attempt(&mut self) -> bool {
        for _ in ["first request", "redirect"] {
            let request = exchange(&mut self.connection, self.members[self.target], "add");
            let response = match timeout(RESPONSE_TIMEOUT, request).await {
                Ok(Ok(response)) => response,
                Ok(Err(_)) | Err(_) => String::new(),
            };
            if response.starts_with("done ") {
                return true;
            }
            let redirect = response.strip_prefix("leader ");
            match redirect.and_then(|leader| leader.parse::<usize>().ok()) {
                Some(leader) => self.switch_to(leader - 1),
                None => {
                    self.switch_to((self.target + 1) % self.members.len());
                    return false;
                }
            }
        }
        false
    }
}

impl Submitter for BareSubmitter {
    async fn submit_job(&mut self) {
        let mut backoff = Backoff::new();
        while !self.attempt().await {
            backoff.wait().await;
        }
    }
}
