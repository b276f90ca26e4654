//! `fermata inspect`: verifies and summarizes the data directory of a stopped node.
//!
//! It is the only command that imports `replica` directly. Opening the stores writes to them, so it works
//! on a copy.

use std::path::PathBuf;

use fermata_replica::ReplicaError;
use fermata_replica::format::log::{LogId, MemberRecord, Vote};
use fermata_replica::store::{Inspection, SnapshotFound, inspect};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::error::CommandError;
use crate::output::printer::Printer;
use crate::output::table::{cell, fields};
use crate::process::panics;
use crate::process::runtime::block_on;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Verifies the checksum of every log record and snapshot chunk, rebuilds the state and checks its
invariants. The data directory is not modified: the command works on a temporary copy of the same
size. The directory is locked meanwhile, so its node cannot start.

A write torn by a power cut is reported, but is not corruption; the node cuts it off on startup.
Entries after the commit index are counted but not applied, since only a leader can commit them.
Nodes that have applied the same entries have the same digest.

Exit codes:
  0  the data is intact
  1  the node would not start or has lost data; the error names the file and the remedy
  2  the directory contains no node data, or its node is running

Examples:
  fermata inspect /var/lib/fermata
  fermata inspect node-1 --output json | jq .state.digest")]
pub(crate) struct InspectArgs {
    /// Data directory of the node
    #[arg(value_name = "DATA")]
    data: PathBuf,
    /// Directory for the temporary copy [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
}

pub(crate) fn run(args: &InspectArgs, printer: Printer) -> Result<(), CommandError> {
    let scratch = scratch(args)?;
    panics::report_as_damage(&args.data, Some(scratch.path().into()), printer.format);
    let inspection = async {
        let found = inspect(&args.data, scratch.path(), |state| state.quotas("").count()).await;
        found.map_err(|error| refused(error, args))
    };
    let (found, quotas) = block_on(inspection)?;
    let response = response(&found, quotas);
    printer.show(&response, |printer| details(&found, quotas, args, printer))?;
    match found.flaw {
        Some(flaw) => Err(CommandError::replica(flaw)),
        None => Ok(()),
    }
}

/// Creates a temporary directory for the copy, outside the data directory.
fn scratch(args: &InspectArgs) -> Result<TempDir, CommandError> {
    let place = args.scratch.clone().unwrap_or_else(std::env::temp_dir);
    if let (Ok(place), Ok(data)) = (place.canonicalize(), args.data.canonicalize())
        && place.starts_with(&data)
    {
        return Err(CommandError::Setting {
            name: "--scratch",
            given: place.display().to_string(),
            allowed: format!("expected a directory outside {}", data.display()),
        });
    }
    tempfile::tempdir_in(place).map_err(CommandError::cannot(
        "create a directory for the copy (use --scratch to choose another location)",
    ))
}

fn refused(error: ReplicaError, args: &InspectArgs) -> CommandError {
    let why = match error {
        ReplicaError::NothingThere { .. } => "it contains no node data",
        ReplicaError::InUse { .. } => "its node is running",
        other => return CommandError::replica(other),
    };
    CommandError::Setting {
        name: "DATA",
        given: args.data.display().to_string(),
        allowed: format!("expected the data directory of a stopped node, but {why}"),
    }
}

fn response(found: &Inspection, quotas: usize) -> Value {
    let Inspection {
        identity,
        log,
        state,
        ..
    } = found;
    let jobs = &state.jobs;
    json!({
        "identity": {
            "cluster_id": hex(identity.cluster),
            "node": identity.node,
            "store_id": hex(identity.store),
        },
        "vote": found.vote.map(|vote| json!({
            "term": vote.term, "node": vote.node, "committed": vote.committed,
        })),
        "log": {
            "purged": log.purged.map(place),
            "committed": log.committed.map(place),
            "last": log.last.map(place),
            "entries": log.entries,
            "files": log.files,
            "bytes": log.bytes,
            "torn_bytes": log.torn_bytes,
        },
        "snapshots": found.snapshots.iter().map(snapshot).collect::<Vec<_>>(),
        "members": {
            "voters": found.members.voters,
            "nodes": found.members.members.iter().map(member).collect::<Vec<_>>(),
        },
        "state": {
            "applied": state.applied.map(place),
            "digest": digest(state.digest),
            "jobs": {
                "delayed": jobs.delayed,
                "queued": jobs.queued,
                "starting": jobs.starting,
                "active": jobs.active,
                "finished": jobs.finished,
            },
            "pools": state.pools,
            "windows": state.windows,
            "overrides": state.overrides,
            "servers": state.workers,
            "events": state.events,
            "quotas": quotas,
        },
        "flaw": found.flaw.as_ref().map(ToString::to_string),
    })
}

fn place(id: LogId) -> Value {
    json!({"term": id.term, "index": id.index})
}

fn snapshot(snapshot: &SnapshotFound) -> Value {
    json!({
        "last": snapshot.last.map(place), "rows": snapshot.rows, "bytes": snapshot.bytes,
    })
}

fn member(member: &MemberRecord) -> Value {
    json!({
        "id": member.node, "peer_address": member.peer, "client_url": member.client_url,
    })
}

fn details(found: &Inspection, quotas: usize, args: &InspectArgs, printer: Printer) -> String {
    let Inspection {
        identity,
        log,
        state,
        ..
    } = found;
    let jobs = &state.jobs;
    let torn = (log.torn_bytes > 0).then(|| {
        format!(
            "{} bytes of a write torn by a crash; the node cuts them off on startup",
            log.torn_bytes
        )
    });
    let snapshots: Vec<String> = found.snapshots.iter().map(format_snapshot).collect();
    let voters: Vec<u64> = found.members.voters.iter().flatten().copied().collect();
    let members = found.members.members.iter().map(|member| {
        let role = if voters.contains(&member.node) {
            "voter"
        } else {
            "learner"
        };
        format!("node {} at {}, {role}", member.node, member.client_url)
    });
    let checks = match &found.flaw {
        None => "passed: log records, snapshots and state invariants",
        Some(_) => "failed: the state can be rebuilt, but some data is damaged",
    };
    fields(
        printer,
        [
            ("directory", Some(cell(args.data.display()))),
            ("node", Some(cell(identity.node))),
            ("cluster", Some(cell(hex(identity.cluster)))),
            ("store", Some(cell(hex(identity.store)))),
            ("vote", Some(cell(format_vote(found.vote)))),
            (
                "log",
                Some(cell(format!(
                    "{} entries, up to {}; committed: {}; purged: {}",
                    log.entries,
                    format_log_id(log.last),
                    format_log_id(log.committed),
                    format_log_id(log.purged),
                ))),
            ),
            (
                "log files",
                Some(cell(format!("{} ({} bytes)", log.files, log.bytes))),
            ),
            ("torn tail", torn.map(cell)),
            ("snapshots", Some(cell(or_none(&snapshots)))),
            ("nodes", Some(cell(or_none(&members.collect::<Vec<_>>())))),
            ("applied", Some(cell(format_log_id(state.applied)))),
            ("digest", Some(cell(digest(state.digest)))),
            (
                "jobs",
                Some(cell(format!(
                    "{} delayed, {} queued, {} starting, {} active, {} finished",
                    jobs.delayed, jobs.queued, jobs.starting, jobs.active, jobs.finished
                ))),
            ),
            (
                "state",
                Some(cell(format!(
                    "{} pools, {} windows, {} overrides, {} servers, {} events, {quotas} quotas",
                    state.pools, state.windows, state.overrides, state.workers, state.events
                ))),
            ),
            ("checks", Some(cell(checks))),
        ],
    )
}

fn format_vote(vote: Option<Vote>) -> String {
    match vote {
        None => "none".to_owned(),
        Some(vote) => {
            let role = if vote.committed {
                "elected leader"
            } else {
                "candidate"
            };
            format!("term {}, for node {}, {role}", vote.term, vote.node)
        }
    }
}

fn format_log_id(place: Option<LogId>) -> String {
    place.map_or_else(
        || "none".to_owned(),
        |id| format!("entry {} of term {}", id.index, id.term),
    )
}

fn format_snapshot(snapshot: &SnapshotFound) -> String {
    format!(
        "up to {}, {} rows, {} bytes",
        format_log_id(snapshot.last),
        snapshot.rows,
        snapshot.bytes
    )
}

fn or_none(items: &[String]) -> String {
    match items {
        [] => "none".to_owned(),
        items => items.join("; "),
    }
}

fn hex(id: u128) -> String {
    format!("{id:032x}")
}

/// A hex string, because many JSON parsers round 64-bit integers.
fn digest(digest: u64) -> String {
    format!("{digest:016x}")
}
