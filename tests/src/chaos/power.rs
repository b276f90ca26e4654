//! A power cut of all nodes.
//!
//! Killing a process loses nothing in the page cache. Each log therefore gets the remains of one more
//! write, of which the disk has stored only some pages.

use std::fs;
use std::path::Path;

use rand::RngExt;
use rand::rngs::StdRng;

use super::testbed::Testbed;
use crate::last_log_file;

const PAGE_BYTES: usize = 4_096;
const PAYLOAD_BYTES: u32 = 4 * 4_096;

pub(super) async fn cut(testbed: &mut Testbed) {
    let nodes = testbed.node_ids();
    for &node in &nodes {
        testbed.cluster.kill(node).await;
    }
    testbed.count_fault("all nodes lost power during a write");
    for &node in &nodes {
        add_torn_write(&testbed.cluster.node(node).data, &mut testbed.random);
        testbed.cluster.start_node(node).await;
        let log = testbed.cluster.node(node).process().output();
        assert!(log.contains("cut a torn write"), "{log}");
    }
}

fn add_torn_write(data: &Path, random: &mut StdRng) {
    let file = last_log_file(data);
    let mut bytes = fs::read(&file).expect("the log");
    let synced = bytes.len();
    // The type, log id and payload header of an entry, as in `fermata_replica::format::log`.
    bytes.extend([0, 0, 0, 1, b'L']);
    bytes.extend([1; 16]);
    let header = [&b"P"[..], &PAYLOAD_BYTES.to_le_bytes()].concat();
    bytes.extend(&header);
    bytes.extend(crc32fast::hash(&header).to_le_bytes());
    bytes.extend((0..PAYLOAD_BYTES + 8).map(|_| random.random::<u8>()));

    let pages = synced.div_ceil(PAGE_BYTES)..bytes.len() / PAGE_BYTES;
    let lost = random.random_range(pages) * PAGE_BYTES;
    let lost = match random.random_range(0..3) {
        0 => lost..bytes.len(),
        1 => lost..lost + PAGE_BYTES,
        _ => synced..lost + PAGE_BYTES,
    };
    bytes[lost].fill(0);
    fs::write(&file, bytes).expect("the log");
}
