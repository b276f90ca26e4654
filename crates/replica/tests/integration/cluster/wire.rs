//! Peer frames: size limits, corruption detection and the frozen version 1 encoding.

use fermata_replica::format::FormatError;
use fermata_replica::format::log::{LogId, MembershipRecord, Vote};
use fermata_replica::format::wire::{
    Answer, FRAME_HEADER_BYTES, HEAD_BYTES_MAX, Header, Hello, Purpose, Request, SnapshotOutline,
    frame,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Debug;

const TAIL_BYTES_MAX: u32 = 100;

fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, Vec<u8>), FormatError> {
    let (header, rest) = bytes
        .split_first_chunk::<FRAME_HEADER_BYTES>()
        .expect("a header");
    let (header, sum) = Header::parse(header, TAIL_BYTES_MAX)?;
    let (head, tail) = rest.split_at(header.head_bytes as usize);
    Ok((header.decode(sum, head, tail)?, tail.to_vec()))
}

fn append() -> Request {
    Request::Append {
        vote: Vote {
            term: 7,
            committed: true,
            node: 3,
        },
        previous: Some(LogId { term: 6, index: 41 }),
        committed: None,
        entries: vec![(LogId { term: 7, index: 42 }, 5)],
    }
}

fn bytes(message: &Request, tail: &[u8]) -> Vec<u8> {
    frame(message, tail, TAIL_BYTES_MAX).expect("within the size limit")
}

#[test]
fn frame_round_trips() {
    let sent = bytes(&append(), b"hello");
    assert_eq!(read(&sent), Ok((append(), b"hello".to_vec())));
}

#[test]
fn version_1_encoding_is_frozen() {
    let hello = Hello {
        cluster: Some(0x0102),
        from: 3,
        to: None,
        purpose: Purpose::Forwards,
    };
    let sent = frame(&hello, &[], 0).expect("within the size limit");
    let hex: String = sent.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "011e0000000000000078a10a9e010201000000000000000000000000000003000000000000000004000000"
    );
    let sent = bytes(&append(), b"hello");
    let hex: String = sent.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "01430000000500000085632360030000000700000000000000010300000000000000010600000000000000290000000000000000010000000000000007000000000000002a000000000000000500000068656c6c6f"
    );
}

/// An inserted variant would shift the indexes of the last ones.
#[test]
fn version_1_variant_indexes_are_frozen() {
    let hex = |bytes: Vec<u8>| -> String { bytes.iter().map(|it| format!("{it:02x}")).collect() };
    let resume = Request::SnapshotResume {
        vote: Vote {
            term: 7,
            committed: true,
            node: 3,
        },
        outline: SnapshotOutline {
            last: Some(LogId { term: 6, index: 41 }),
            membership_at: None,
            membership: MembershipRecord {
                voters: vec![vec![1]],
                members: Vec::new(),
            },
            bytes: 34_567,
            checksum: 0xdead_beef,
        },
    };
    assert_eq!(
        hex(bytes(&resume, &[])),
        "015300000000000000fd3c74410c000000070000000000000001030000000000000001060000000000000029000000000000000001000000000000000100000000000000010000000000000000000000000000000787000000000000efbeadde"
    );
    let rolled_back = Request::Rollback {
        vote: Vote {
            term: 7,
            committed: true,
            node: 3,
        },
        acknowledged: 41,
        lacks: 12,
    };
    assert_eq!(
        hex(bytes(&rolled_back, &[])),
        "0125000000000000009611d49d0d000000070000000000000001030000000000000029000000000000000c00000000000000"
    );
    let held =
        frame(&Answer::SnapshotHeld { bytes: 4_090 }, &[], 0).expect("within the size limit");
    assert_eq!(
        hex(held),
        "010c00000000000000f670287512000000fa0f000000000000"
    );
}

/// The fields are private, so tuples with the released layout stand in for the messages.
#[test]
fn health_queries_are_frozen() {
    assert_eq!(decode::<Request>(&18_u32), "Vitals");
    assert_eq!(decode::<Request>(&19_u32), "Hazards");
    let (cluster_time, unreachable) = (Some((3_i64, 4_u64, true)), vec![7_u64]);
    let vitals = (1_i64, 2_i64, cluster_time, "d", 5_i64, 6_i64, unreachable);
    assert_eq!(
        decode::<Answer>(&(27_u32, vitals)),
        "Vitals(Vitals { uptime_us: 1, wall_us: 2, cluster_time: Some(ClusterTime { us: 3, changes: 4, \
         is_confirmed: true }), data_dir: \"d\", sync_us: 5, disk_wait_us: 6, unreachable: [7] })"
    );
    let hazards = (Some((1_u64, -2_i64, true)), Some((3_i64, 4_i64)));
    assert_eq!(
        decode::<Answer>(&(28_u32, hazards)),
        "Hazards(Hazards { disk: Some(DiskReport { available_bytes: 1, headroom_bytes: -2, \
         is_almost_full: true }), downtime: Some((3, 4)) })"
    );
}

fn decode<T: DeserializeOwned + Debug>(layout: &impl Serialize) -> String {
    let sent = frame(layout, &[], 0).expect("within the size limit");
    format!("{:?}", read::<T>(&sent).expect("a valid frame").0)
}

#[test]
fn every_flipped_bit_is_detected() {
    let sent = bytes(&append(), b"hello");
    for bit in 0..sent.len() * 8 {
        let mut damaged = sent.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        // With a corrupt but allowed length, a real reader waits for more bytes instead.
        let lengths = (8..9 * 8).contains(&bit);
        if !lengths {
            read::<Request>(&damaged).expect_err("the frame is corrupt");
        }
    }
}

#[test]
fn lengths_are_checked_before_anything_is_read() {
    let parse = |head: u32, tail: u32| {
        let mut header = [1; FRAME_HEADER_BYTES];
        header[1..5].copy_from_slice(&head.to_le_bytes());
        header[5..9].copy_from_slice(&tail.to_le_bytes());
        Header::parse(&header, TAIL_BYTES_MAX).map(|_| ())
    };
    assert_eq!(parse(HEAD_BYTES_MAX, TAIL_BYTES_MAX), Ok(()));
    for (head, tail) in [(HEAD_BYTES_MAX + 1, 0), (0, TAIL_BYTES_MAX + 1)] {
        let refused = parse(head, tail);
        assert!(
            matches!(refused, Err(FormatError::TooLarge { .. })),
            "{refused:?}"
        );
    }
    let long = frame(&Request::SnapshotPart, &[0; 101], TAIL_BYTES_MAX);
    assert!(
        matches!(long, Err(FormatError::TooLarge { .. })),
        "{long:?}"
    );
}

#[test]
fn unknown_version_or_message_is_rejected() {
    let mut newer = bytes(&Request::Status, &[]);
    newer[0] = 2;
    let refused = read::<Request>(&newer);
    assert!(
        matches!(refused, Err(FormatError::Version { given: 2, .. })),
        "{refused:?}"
    );
    let answer = Answer::Transferring;
    let answer = frame(&answer, &[], 0).expect("within the size limit");
    let other = read::<Hello>(&answer);
    assert!(
        matches!(other, Err(FormatError::Damaged { .. })),
        "{other:?}"
    );
    let no_variant = frame(&u32::MAX, &[], 0).expect("within the size limit");
    let unknown = read::<Request>(&no_variant);
    assert!(
        matches!(unknown, Err(FormatError::Damaged { .. })),
        "{unknown:?}"
    );
}
