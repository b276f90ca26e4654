//! `fermata certs`: creates a CA and node certificates.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use fermata_tls::{Authority, Issued, certificate_hosts};
use jiff::Timestamp;
use serde::Serialize;

use crate::error::CommandError;
use crate::output::printer::Printer;

const CA_NAME: &str = "ca";
/// Always included, so that local commands and probes can verify the node.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// The limit of an X.509 common name.
const NAME_BYTES_MAX: usize = 64;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Writes NAME.pem and NAME-key.pem for each node. It also creates ca.pem and ca-key.pem, unless the
directory already has them. Copy ca.pem to nodes and clients, and keep ca-key.pem off both.

List every host under which peers or clients reach a node. Loopback addresses are always included.

Examples:
  fermata certs --dir certs --node n1=10.0.0.1,n1.example.com --node n2=10.0.0.2
  fermata certs --dir certs --node n1 --renew")]
pub(crate) struct CertsArgs {
    /// Directory for certificates and keys; created if missing
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// A node and its DNS names or IP addresses; the hosts default to NAME, or with --renew to the
    /// current ones
    #[arg(
        long,
        required = true,
        num_args = 1..,
        value_name = "NAME[=HOST,…]",
        value_parser = parse_node
    )]
    node: Vec<Node>,
    /// Lifetime of the node certificates, 1 to 3650
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
    /// Replace existing node certificates and keys; the CA is never replaced
    #[arg(long)]
    renew: bool,
}

#[derive(Clone, Debug)]
struct Node {
    name: String,
    hosts: Option<Vec<String>>,
}

#[derive(Serialize)]
struct Report {
    ca: Pair,
    ca_created: bool,
    nodes: Vec<NodeCertificate>,
}

#[derive(Serialize)]
struct NodeCertificate {
    name: String,
    #[serde(flatten)]
    files: Pair,
    hosts: Vec<String>,
    expires_at: String,
    #[serde(skip)]
    issued: Issued,
}

#[derive(Serialize)]
struct Pair {
    certificate: PathBuf,
    key: PathBuf,
}

pub(crate) fn run(args: &CertsArgs, printer: Printer) -> Result<(), CommandError> {
    let mut names = BTreeSet::new();
    if let Some(node) = args.node.iter().find(|node| !names.insert(&node.name)) {
        return Err(CommandError::Setting {
            name: "--node",
            given: node.name.clone(),
            allowed: "expected each name only once".to_owned(),
        });
    }
    let ca = Pair::new(&args.dir, CA_NAME);
    // A renewal under a new CA would be rejected by the cluster.
    let ca_created = ca.existing().is_none() && !args.renew;
    let authority = if ca_created {
        Authority::generate()?
    } else {
        Authority::load(&ca.certificate, &ca.key)?
    };
    // Issue everything first, so that bad input leaves no files behind.
    let nodes = args.node.iter().map(|node| issue(args, &authority, node));
    let nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    fs::create_dir_all(&args.dir).map_err(unwritable(&args.dir))?;
    if ca_created {
        ca.write(authority.certificate_pem(), &authority.key_pem(), false)?;
    }
    for NodeCertificate { files, issued, .. } in &nodes {
        files.write(&issued.certificate_pem, &issued.key_pem, args.renew)?;
    }
    let report = Report {
        ca,
        ca_created,
        nodes,
    };
    printer.show(&report, |_| report.text())
}

fn issue(
    args: &CertsArgs,
    authority: &Authority,
    node: &Node,
) -> Result<NodeCertificate, CommandError> {
    let files = Pair::new(&args.dir, &node.name);
    if let Some(path) = files.existing().filter(|_| !args.renew) {
        let message = format!(
            "{} already exists: use --renew to replace it",
            path.display()
        );
        return Err(CommandError::Usage(message));
    }
    let mut hosts = match &node.hosts {
        Some(hosts) => hosts.clone(),
        None if args.renew => certificate_hosts(&files.certificate)?,
        None => vec![node.name.clone()],
    };
    hosts.extend(LOOPBACK_HOSTS.map(str::to_owned));
    let mut seen = BTreeSet::new();
    hosts.retain(|host| seen.insert(host.clone()));
    let issued = authority.issue(&node.name, &hosts, args.days)?;
    let expires_at = Timestamp::from_second(issued.expires_at_s).unwrap_or(Timestamp::MAX);
    Ok(NodeCertificate {
        name: node.name.clone(),
        files,
        hosts,
        expires_at: expires_at.to_string(),
        issued,
    })
}

fn parse_node(text: &str) -> Result<Node, String> {
    let (name, hosts) = match text.split_once('=') {
        Some((name, hosts)) => (name, Some(hosts.split(','))),
        None => (text, None),
    };
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(is_allowed) {
        return Err(format!(
            "expected a name of 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-'"
        ));
    }
    // These would collide with the files of the CA or of another node.
    let lowercase = name.to_ascii_lowercase();
    if lowercase == CA_NAME || lowercase.ends_with("-key") {
        return Err("expected a name that is not \"ca\" and does not end in \"-key\"".to_owned());
    }
    let bare = |host: &str| host.trim().trim_matches(['[', ']']).to_owned();
    Ok(Node {
        name: name.to_owned(),
        hosts: hosts.map(|hosts| hosts.map(bare).collect()),
    })
}

impl Report {
    fn text(&self) -> String {
        let verb = if self.ca_created { "created" } else { "using" };
        let mut text = format!("{verb} CA {}\n", self.ca.certificate.display());
        for node in &self.nodes {
            text += &format!(
                "wrote {} for {}; expires {}\n",
                node.files.certificate.display(),
                node.hosts.join(", "),
                node.expires_at
            );
        }
        text
    }
}

impl Pair {
    fn new(dir: &Path, name: &str) -> Self {
        Self {
            certificate: dir.join(format!("{name}.pem")),
            key: dir.join(format!("{name}-key.pem")),
        }
    }

    fn existing(&self) -> Option<&PathBuf> {
        let mut paths = [&self.certificate, &self.key].into_iter();
        paths.find(|path| path.symlink_metadata().is_ok())
    }

    fn write(&self, certificate: &str, key: &str, replace: bool) -> Result<(), CommandError> {
        write(&self.key, key, 0o600, replace).map_err(unwritable(&self.key))?;
        write(&self.certificate, certificate, 0o644, replace).map_err(unwritable(&self.certificate))
    }
}

/// Writes atomically, since a running node may be watching the file.
fn write(path: &Path, text: &str, mode: u32, replace: bool) -> io::Result<()> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    let mut permissions = Permissions::from_mode(mode);
    // A renewal by root must leave the file readable for the node.
    if let Ok(previous) = path.metadata() {
        fchown(file.as_file(), Some(previous.uid()), Some(previous.gid()))?;
        permissions.set_mode(mode | (previous.mode() & 0o040));
    }
    file.as_file().set_permissions(permissions)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    if replace {
        file.persist(path)?;
    } else {
        file.persist_noclobber(path)?;
    }
    File::open(dir)?.sync_all()
}

fn unwritable(path: &Path) -> impl FnOnce(io::Error) -> CommandError {
    let path = path.to_owned();
    |source| CommandError::Unwritable { path, source }
}
