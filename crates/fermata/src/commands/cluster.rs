//! `fermata cluster`: cluster status and membership changes.

use clap::Subcommand;
use fermata_api::cluster::{
    ClusterStatus, LeaderChange, MemberBody, NodeView, PeerRoundTrip, Role,
};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_client::ClientError;
use fermata_server::member::FORMAT_LATEST;

use crate::config::remote::RemoteArgs;
use crate::error::CommandError;
use crate::output::printer::{Printer, Tone};
use crate::output::table::{Cell, cell, maybe, table};
use crate::process::runtime::block_on;
use crate::text::{json_name, printable};

/// A healthy follower trails a busy leader by a few entries.
const LAG_ENTRIES_MAX: u64 = 1_000;
/// JSON output has all that the cluster keeps.
const LEADER_CHANGES_SHOWN: usize = 5;

#[derive(Debug, clap::Args)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    remote: RemoteArgs,
    #[command(subcommand)]
    action: ClusterAction,
}

#[derive(Debug, Subcommand)]
enum ClusterAction {
    /// Show the nodes, the leader, replication progress and round trips
    Status,
    /// Check that the cluster has a leader with a quorum
    #[command(after_help = "\
Reports the view of the first node that responds; pass a single --url to check a particular node.

Exit codes:
  0  the cluster has a quorum
  1  with --strict: it has a quorum, but a member is unreachable, far behind or not yet a voter, a
     disk is stalled or almost full, cluster time is wrong, a certificate has expired or is
     rejected, or a node has run with --auth optional for 15 minutes while the cluster requires keys
  5  there is no quorum, or no node responds")]
    Health {
        /// Also fail if the cluster is degraded
        #[arg(long)]
        strict: bool,
    },
    /// Add a node (`fermata serve --join` does this automatically)
    #[command(after_help = "\
Example:
  fermata cluster add --id 4 --peer 10.0.0.4:7401 --client-url http://10.0.0.4:7400")]
    Add {
        /// Node id; must never have been used in this cluster
        #[arg(long, value_name = "NUMBER")]
        id: u64,
        /// Address that other nodes connect to
        #[arg(long, value_name = "HOST:PORT")]
        peer: String,
        /// URL that clients connect to
        #[arg(long, value_name = "URL")]
        client_url: String,
    },
    /// Remove a node, even if it is down
    Remove {
        /// Node id
        id: u64,
    },
    /// Transfer leadership to another node
    Transfer {
        /// Id of the new leader [default: the most up-to-date node]
        #[arg(long, value_name = "NODE")]
        to: Option<u64>,
    },
    /// Raise the cluster's data format, ending the rollback window
    #[command(after_help = "\
Needed only if a node runs with `fermata serve --hold-format`; otherwise the format rises
automatically. Every node must be reachable and run the new binary. This cannot be undone: older
binaries no longer start afterwards.")]
    Upgrade,
    /// Set cluster time to the nodes' clocks, after a clock was wrong
    #[command(after_help = "\
Check first that the nodes' clocks are right. Going forward ends the windows and budgets in between,
and cannot be undone. Going back keeps all counts, and pauses requests while the state is rewritten.")]
    SetTime,
}

pub(crate) fn run(args: &ClusterArgs, printer: Printer) -> Result<(), CommandError> {
    let client = args.remote.client()?;
    block_on(async {
        let view = match &args.action {
            ClusterAction::Status => {
                let status = client.cluster_status().await?;
                return printer.show(&status, |printer| details(&status, printer));
            }
            ClusterAction::Health { strict } => {
                return health(&client.cluster_status().await?, *strict, printer);
            }
            ClusterAction::Add {
                id,
                peer,
                client_url,
            } => {
                let member = MemberBody {
                    id: *id,
                    peer_address: peer.clone(),
                    client_url: client_url.clone(),
                };
                client.add_member(&member).await?
            }
            ClusterAction::Remove { id } => {
                client.remove_member(*id).await?;
                client.cluster().await?
            }
            ClusterAction::Transfer { to } => client.transfer(*to).await?,
            ClusterAction::SetTime => {
                let change = client.set_cluster_time().await?;
                let (before, after) = (change.before, change.after);
                return printer.show(&change, |_| match before == after {
                    true => format!("Cluster time already matches the clocks: {after}.\n"),
                    false => format!("Cluster time was {before}, and is now {after}.\n"),
                });
            }
            ClusterAction::Upgrade => {
                let view = client.upgrade_cluster().await?;
                // A leader of an older release reports success at its own newest format.
                if view.format < FORMAT_LATEST {
                    let detail = format!(
                        "the cluster stays on format {}, because its leader runs an older release",
                        view.format
                    );
                    let problem = ProblemDetails::new(ErrorCode::MembershipConflict, detail);
                    return Err(ClientError::from(problem).into());
                }
                return printer.show(&view, |_| {
                    format!("The cluster is on format {}.\n", view.format)
                });
            }
        };
        let status = ClusterStatus::new(view, None);
        printer.show(&status.cluster, |printer| details(&status, printer))
    })
}

fn health(report: &ClusterStatus, strict: bool, printer: Printer) -> Result<(), CommandError> {
    let (view, certificates) = (&report.cluster, &report.certificates);
    let problem = |node: &NodeView| {
        let has_its_address = |other: &NodeView| {
            other.peer_address == node.peer_address && other.role != Role::Unreachable
        };
        let what = match node.role {
            Role::Unreachable if view.nodes.iter().any(has_its_address) => &format!(
                "is unreachable, and another node has its address; run `fermata cluster remove {}`",
                node.id
            ),
            Role::Unreachable => "is unreachable",
            _ if !node.voter => "is not yet a voter",
            _ if node.lag > Some(LAG_ENTRIES_MAX) => "is far behind the leader",
            _ => return None,
        };
        Some(format!("node {} at {} {what}", node.id, node.peer_address))
    };
    let mut problems: Vec<String> = view.nodes.iter().filter_map(problem).collect();
    problems.extend(report.problems.iter().map(|it| it.detail.clone()));
    problems.extend(certificates.iter().filter_map(|it| it.problem.clone()));
    let open_nodes = |overdue| {
        report
            .security_warnings
            .iter()
            .filter(move |it| it.overdue == overdue)
    };
    problems.extend(open_nodes(true).map(|it| it.detail.clone()));
    let warnings: Vec<&String> = certificates
        .iter()
        .filter_map(|it| it.warning.as_ref())
        .chain(open_nodes(false).map(|it| &it.detail))
        // Not a problem, because `--strict` gates the roll-out that would bring the fix.
        .chain(report.invariant_violations.iter().map(|it| &it.detail))
        .collect();
    let voters = || view.nodes.iter().filter(|node| node.voter);
    let reachable = voters()
        .filter(|node| node.role != Role::Unreachable)
        .count();
    let (voters, leader) = (voters().count(), view.leader.filter(|_| view.has_quorum));
    let (status, tone) = match leader {
        None => ("unavailable", Tone::Bad),
        Some(_) if problems.is_empty() => ("healthy", Tone::Good),
        Some(_) => ("degraded", Tone::Busy),
    };
    let summary = serde_json::json!({
        "status": status,
        "cluster_id": view.cluster_id,
        "node": view.node,
        "leader": leader,
        "voters": voters,
        "reachable_voters": reachable,
        "problems": problems,
        "warnings": warnings,
    });
    let shown = printer.show(&summary, |printer| {
        let status = printer.paint(tone, status);
        let leader = leader.map_or("no leader".to_owned(), |id| {
            format!("node {id} is the leader")
        });
        let head = format!("{status}: {leader}, {reachable} of {voters} voters reachable\n");
        let text = problems
            .iter()
            .fold(head, |text, it| text + "  " + &printable(it) + "\n");
        warnings.iter().fold(text, |text, it| {
            text + "  warning: " + &printable(it) + "\n"
        })
    });
    // A closed pipe must not turn a failed check into success.
    match leader {
        None => Err(CommandError::NoQuorum { node: view.node }),
        Some(_) if strict && !problems.is_empty() => {
            Err(CommandError::Failed("the cluster is degraded".into()))
        }
        Some(_) => shown,
    }
}

fn details(status: &ClusterStatus, printer: Printer) -> String {
    let (view, certificates) = (&status.cluster, &status.certificates);
    let peers = status.network.as_ref().map_or(&[][..], |it| &it.peers);
    let leader = match view.leader {
        Some(leader) => printer.paint(Tone::Good, &format!("node {leader} is the leader")),
        None => printer.paint(Tone::Bad, "no leader"),
    };
    let quorum = if view.has_quorum {
        "quorum confirmed"
    } else {
        "no quorum"
    };
    let head = format!(
        "cluster {}, term {}, format {}: {leader}, {quorum} (reported by node {})\n\n",
        view.cluster_id, view.term, view.format, view.node
    );
    let rows: Vec<_> = view.nodes.iter().map(|node| row(node, peers)).collect();
    let heading = [
        "NODE",
        "ROLE",
        "VOTER",
        "TERM",
        "LOG",
        "APPLIED",
        "LAG",
        "CLIENTS",
        "PEERS",
        "ZONE",
        "TZDB",
        "SKEW",
        "VERSION",
        "RTT",
        "MAX FORMAT",
    ];
    let warnings: String = view
        .warnings
        .iter()
        .map(|warning| &warning.detail)
        .chain(status.problems.iter().map(|it| &it.detail))
        .chain(status.security_warnings.iter().map(|it| &it.detail))
        .chain(status.invariant_violations.iter().map(|it| &it.detail))
        .chain(peers.iter().filter_map(|peer| peer.warning.as_ref()))
        .chain(
            certificates
                .iter()
                .filter_map(|it| it.problem.as_ref().or(it.warning.as_ref())),
        )
        .map(|detail| {
            let label = printer.paint(Tone::Bad, "warning");
            format!("\n{label}: {}", printable(detail))
        })
        .collect();
    let end = if warnings.is_empty() { "" } else { "\n" };
    head + &table(printer, heading, &rows) + &leader_changes(status, printer) + &warnings + end
}

fn leader_changes(status: &ClusterStatus, printer: Printer) -> String {
    let row = |change: &LeaderChange| {
        [
            cell(change.at),
            maybe(change.leader.map(|node| format!("node {node}"))),
            cell(change.term),
            cell(change.requeued),
            cell(change.refunded),
        ]
    };
    let rows = Vec::from_iter(
        status
            .leader_changes
            .iter()
            .take(LEADER_CHANGES_SHOWN)
            .map(row),
    );
    if rows.is_empty() {
        return String::new();
    }
    let heading = [
        "LEADER CHANGED AT",
        "TO",
        "TERM",
        "JOBS REQUEUED",
        "STARTS REFUNDED",
    ];
    format!("\n{}", table(printer, heading, &rows))
}

fn row(node: &NodeView, peers: &[PeerRoundTrip]) -> [Cell; 15] {
    let peer = peers.iter().find(|peer| peer.node == node.id);
    let tone = match node.role {
        Role::Leader => Tone::Good,
        Role::Follower => Tone::Plain,
        Role::Candidate | Role::Learner => Tone::Busy,
        Role::Unreachable => Tone::Bad,
    };
    [
        cell(node.id),
        Cell::new(tone, json_name(&node.role)),
        cell(if node.voter { "yes" } else { "no" }),
        maybe(node.term),
        maybe(node.last_index),
        maybe(node.applied),
        maybe(node.lag),
        maybe(node.client_url.as_ref()),
        cell(&node.peer_address),
        maybe(node.time_zone.as_ref()),
        maybe(node.tzdb.as_ref()),
        maybe(node.clock_skew_ms.map(|skew_ms| format!("{skew_ms} ms"))),
        maybe(node.version.as_ref()),
        maybe(peer.map(|peer| format!("{:.1} ms", peer.round_trip_us as f64 / 1e3))),
        maybe(node.format_max),
    ]
}
