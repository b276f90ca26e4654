//! Encodings of write-ahead log records: log ids, votes and payloads.
//!
//! The log ends each record with a checksum and drops a truncated last record as a torn write. A
//! corrupt length would look the same and lose acknowledged entries. Each part therefore starts
//! with a tag, and the payload length has its own checksum, so that corruption is never mistaken
//! for the end of the log.
//!
//! ```text
//! log id   'L' | term: u64 LE | index: u64 LE
//! vote     'V' | term: u64 LE | node: u64 LE | committed: u8
//! payload  'P' | length: u32 LE | crc32 of tag and length: u32 LE | body of that length
//! body     kind: u8 (1 blank, 2 entry, 3 membership) | version: u8 | bincode
//! ```
//!
//! Only the body is sent to peers.

use super::raft::{self, Node, Payload, Proposal};
use super::{ENTRY_BYTES_MAX, ENTRY_VERSION, FormatError, decode, encode_into};
use openraft::EntryPayload;
use raft_log::codeq::{Decode, Encode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};

/// Maximum size of a payload body.
pub const PAYLOAD_BYTES_MAX: u64 = ENTRY_BYTES_MAX + 1;
/// Maximum size of an encoded membership.
pub const MEMBERSHIP_BYTES_MAX: u64 = 64 << 10;
/// The current membership encoding version.
pub const MEMBERSHIP_VERSION: u8 = 1;

const TAG_LOG_ID: u8 = b'L';
const TAG_VOTE: u8 = b'V';
const TAG_PAYLOAD: u8 = b'P';
const KIND_BLANK: u8 = 1;
const KIND_ENTRY: u8 = 2;
const KIND_MEMBERSHIP: u8 = 3;
const BLANK_VERSION: u8 = 1;

/// An entry's term and index.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogId {
    /// The term in which the entry was created.
    pub term: u64,
    /// Its index, from 0.
    pub index: u64,
}

impl From<raft::LogId> for LogId {
    fn from(id: raft::LogId) -> Self {
        LogId {
            term: *id.leader_id,
            index: id.index,
        }
    }
}

impl From<LogId> for raft::LogId {
    fn from(id: LogId) -> Self {
        raft::LogId::new_term_index(id.term, id.index)
    }
}

/// A Raft vote. Within a term, committed votes sort last, so a node's votes never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Vote {
    /// The term.
    pub term: u64,
    /// Whether a quorum granted it.
    pub committed: bool,
    /// The candidate.
    pub node: u64,
}

impl From<&raft::Vote> for Vote {
    fn from(vote: &raft::Vote) -> Self {
        Vote {
            term: vote.leader_id.term,
            committed: vote.is_committed(),
            node: vote.leader_id.voted_for,
        }
    }
}

impl From<Vote> for raft::Vote {
    fn from(vote: Vote) -> Self {
        if vote.committed {
            raft::Vote::new_committed(vote.term, vote.node)
        } else {
            raft::Vote::new(vote.term, vote.node)
        }
    }
}

/// The stored form of a node's id and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The node id.
    pub node: u64,
    /// The peer address, `host:port`.
    pub peer: String,
    /// URL of the node's HTTP API.
    pub client_url: String,
}

/// The stored form of a membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembershipRecord {
    /// Voter sets, two during joint consensus. A quorum needs a majority of each.
    pub voters: Vec<Vec<u64>>,
    /// All nodes, including learners.
    pub members: Vec<MemberRecord>,
}

impl From<&raft::Membership> for MembershipRecord {
    fn from(membership: &raft::Membership) -> Self {
        MembershipRecord {
            voters: membership
                .get_joint_config()
                .iter()
                .map(|set| set.iter().copied().collect())
                .collect(),
            members: membership
                .nodes()
                .map(|(&node, Node { peer, client_url })| MemberRecord {
                    node,
                    peer: peer.clone(),
                    client_url: client_url.clone(),
                })
                .collect(),
        }
    }
}

impl TryFrom<MembershipRecord> for raft::Membership {
    type Error = FormatError;

    fn try_from(record: MembershipRecord) -> Result<Self, FormatError> {
        if record.voters.is_empty() && record.members.is_empty() {
            return Ok(raft::Membership::default());
        }
        let voters: Vec<BTreeSet<u64>> = record
            .voters
            .into_iter()
            .map(|set| set.into_iter().collect())
            .collect();
        let members: BTreeMap<u64, Node> = record
            .members
            .into_iter()
            .map(|member| {
                let node = Node {
                    peer: member.peer,
                    client_url: member.client_url,
                };
                (member.node, node)
            })
            .collect();
        raft::Membership::new(voters, members)
            .map_err(|error| FormatError::damaged("a membership", error.to_string()))
    }
}

/// Appends a payload body.
///
/// # Errors
/// The payload is too large.
pub fn encode_payload(payload: &Payload, out: &mut Vec<u8>) -> Result<(), FormatError> {
    match payload {
        EntryPayload::Blank => out.extend_from_slice(&[KIND_BLANK, BLANK_VERSION]),
        EntryPayload::Normal(proposal) => {
            out.push(KIND_ENTRY);
            out.extend_from_slice(proposal.bytes());
        }
        EntryPayload::Membership(membership) => {
            out.extend_from_slice(&[KIND_MEMBERSHIP, MEMBERSHIP_VERSION]);
            let record = MembershipRecord::from(membership);
            encode_into("a membership", &record, MEMBERSHIP_BYTES_MAX, out)?;
        }
    }
    Ok(())
}

/// Decodes a payload body.
///
/// # Errors
/// Unknown kind or version, or corrupt data.
pub fn decode_payload(bytes: &[u8]) -> Result<Payload, FormatError> {
    let Some((&kind, body)) = bytes.split_first() else {
        return Err(FormatError::damaged("a payload", "it is empty"));
    };
    match (kind, body) {
        (KIND_BLANK, [BLANK_VERSION]) => Ok(EntryPayload::Blank),
        (KIND_ENTRY, body) => Proposal::from_bytes(body).map(EntryPayload::Normal),
        (KIND_MEMBERSHIP, [MEMBERSHIP_VERSION, body @ ..]) => {
            let record: MembershipRecord = decode("a membership", body, MEMBERSHIP_BYTES_MAX)?;
            Ok(EntryPayload::Membership(record.try_into()?))
        }
        (KIND_MEMBERSHIP, [given, ..]) => Err(FormatError::Version {
            what: "a membership",
            given: *given,
            most: MEMBERSHIP_VERSION,
        }),
        _ => Err(FormatError::damaged(
            "a payload",
            format!("kind {kind} with {} bytes", body.len()),
        )),
    }
}

/// The approximate size of a payload body.
#[must_use]
pub fn payload_bytes(payload: &Payload) -> u64 {
    match payload {
        EntryPayload::Blank => 2,
        EntryPayload::Normal(proposal) => 1 + proposal.bytes().len() as u64,
        EntryPayload::Membership(membership) => 64 * membership.nodes().count() as u64 + 64,
    }
}

/// A payload in the write-ahead log.
#[derive(Clone, Debug)]
pub struct StoredPayload(pub Payload);

fn expect_tag(what: &'static str, tag: u8, r: &mut impl Read) -> io::Result<()> {
    let [found] = read_array(r)?;
    if found == tag {
        return Ok(());
    }
    Err(FormatError::damaged(what, format!("unexpected tag byte {found}")).into())
}

fn read_array<const N: usize>(r: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    r.read_exact(&mut bytes)?;
    Ok(bytes)
}

impl Encode for LogId {
    fn encode<W: Write>(&self, mut w: W) -> io::Result<usize> {
        w.write_all(&[TAG_LOG_ID])?;
        w.write_all(&self.term.to_le_bytes())?;
        w.write_all(&self.index.to_le_bytes())?;
        Ok(17)
    }
}

impl Decode for LogId {
    fn decode<R: Read>(mut r: R) -> io::Result<Self> {
        expect_tag("a log id", TAG_LOG_ID, &mut r)?;
        Ok(LogId {
            term: u64::from_le_bytes(read_array(&mut r)?),
            index: u64::from_le_bytes(read_array(&mut r)?),
        })
    }
}

impl Encode for Vote {
    fn encode<W: Write>(&self, mut w: W) -> io::Result<usize> {
        w.write_all(&[TAG_VOTE])?;
        w.write_all(&self.term.to_le_bytes())?;
        w.write_all(&self.node.to_le_bytes())?;
        w.write_all(&[u8::from(self.committed)])?;
        Ok(18)
    }
}

impl Decode for Vote {
    fn decode<R: Read>(mut r: R) -> io::Result<Self> {
        expect_tag("a vote", TAG_VOTE, &mut r)?;
        let term = u64::from_le_bytes(read_array(&mut r)?);
        let node = u64::from_le_bytes(read_array(&mut r)?);
        let committed = match read_array(&mut r)? {
            [0] => false,
            [1] => true,
            [found] => {
                let why = format!("invalid committed flag: got {found}, expected 0 or 1");
                return Err(FormatError::damaged("a vote", why).into());
            }
        };
        Ok(Vote {
            term,
            committed,
            node,
        })
    }
}

fn payload_header(len: u32) -> [u8; 9] {
    let [a, b, c, d] = len.to_le_bytes();
    let [e, f, g, h] = crc32fast::hash(&[TAG_PAYLOAD, a, b, c, d]).to_le_bytes();
    [TAG_PAYLOAD, a, b, c, d, e, f, g, h]
}

impl Encode for StoredPayload {
    fn encode<W: Write>(&self, mut w: W) -> io::Result<usize> {
        let mut body = Vec::with_capacity(2 + payload_bytes(&self.0) as usize);
        encode_payload(&self.0, &mut body)?;
        let header = u32::try_from(body.len())
            .ok()
            .filter(|&len| u64::from(len) <= PAYLOAD_BYTES_MAX)
            .map(payload_header)
            .ok_or(FormatError::TooLarge {
                what: "a payload",
                given: body.len() as u64,
                most: PAYLOAD_BYTES_MAX,
            })?;
        w.write_all(&header)?;
        w.write_all(&body)?;
        Ok(header.len() + body.len())
    }
}

impl Decode for StoredPayload {
    fn decode<R: Read>(mut r: R) -> io::Result<Self> {
        expect_tag("a payload", TAG_PAYLOAD, &mut r)?;
        let len = u32::from_le_bytes(read_array(&mut r)?);
        let sum: [u8; 4] = read_array(&mut r)?;
        if payload_header(len)[5..] != sum || u64::from(len) > PAYLOAD_BYTES_MAX {
            let why = format!("invalid length {len}");
            return Err(FormatError::damaged("a payload", why).into());
        }
        let mut body = vec![0; len as usize];
        r.read_exact(&mut body)?;
        // Opening the log reads every entry, and most of them are already in the snapshot.
        Ok(StoredPayload(match body.as_slice() {
            [KIND_ENTRY, ENTRY_VERSION, ..] => {
                EntryPayload::Normal(Proposal::undecoded(&body[1..]))
            }
            other => decode_payload(other)?,
        }))
    }
}
