//! Peer frames, and the log entries that they carry.

use std::fmt::Debug;

use fermata_replica::format::log::{LogId, Vote, decode_payload, encode_payload};
use fermata_replica::format::wire::{
    APPEND_BYTES_MAX, Answer, FRAME_HEADER_BYTES, Greeting, Header, Hello, Purpose, Request, frame,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::fixtures;

/// The header without its checksum.
const LENGTHS_BYTES: usize = FRAME_HEADER_BYTES - 4;
/// The first byte of a payload that holds commands.
const KIND_ENTRY: u8 = 2;

pub(crate) fn run(input: &[u8]) -> bool {
    let accepted = [
        check::<Hello>(input),
        check::<Greeting>(input),
        check::<Request>(input),
        check::<Answer>(input),
        // Also without a frame, whose lengths would reject most mutations.
        check_payload(input),
    ];
    accepted.contains(&true)
}

fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(input: &[u8]) -> bool {
    let Some(message) = parse::<T>(input) else {
        return false;
    };
    assert_eq!(parse(&encode(&message)), Some(message));
    true
}

/// Ignores the stored checksum, so that mutations reach the decoder.
fn parse<T: DeserializeOwned>(input: &[u8]) -> Option<T> {
    let (bytes, body) = input.split_first_chunk()?;
    let (header, _) = Header::parse(bytes, APPEND_BYTES_MAX).ok()?;
    let (head, rest) = body.split_at_checked(header.head_bytes as usize)?;
    let tail = rest.get(..header.tail_bytes as usize)?;
    let checksum = crc32fast::hash(&[&bytes[..LENGTHS_BYTES], head, tail].concat());
    header.decode(checksum, head, tail).ok()
}

fn check_payload(input: &[u8]) -> bool {
    let Ok(payload) = decode_payload(input) else {
        return false;
    };
    let mut encoded = Vec::new();
    encode_payload(&payload, &mut encoded).expect("an accepted payload encodes");
    decode_payload(&encoded).expect("an encoded payload decodes");
    true
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    frame(message, &[], 0).expect("an accepted message encodes")
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let id = LogId { term: 2, index: 7 };
    let vote = Vote {
        term: 2,
        committed: true,
        node: 1,
    };
    let mut seeds = vec![
        encode(&Hello {
            cluster: Some(9),
            from: 1,
            to: Some(2),
            purpose: Purpose::Appends,
        }),
        encode(&Greeting::Refused {
            why: "wrong cluster".to_owned(),
        }),
        encode(&Request::Append {
            vote,
            previous: Some(id),
            committed: Some(id),
            entries: vec![(id, 2)],
        }),
        encode(&Answer::AppendedUpTo(Some(id))),
    ];
    let entries = fixtures::read("entry").into_iter();
    seeds.extend(entries.map(|entry| [vec![KIND_ENTRY], entry].concat()));
    seeds
}
