//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::memory::BUDGET_BYTES_DEFAULT;
use crate::parts::fixtures::{header, reloaded, second};
use alloc::vec::Vec;

fn receipts(rows: &[(&str, Option<&str>, u64)]) -> Receipts {
    let mut receipts = Receipts::default();
    for (id, owner, quota) in rows {
        receipts.insert(
            Receipt {
                key: ReceiptKey::new(id, *owner),
                fingerprint: 0,
                granted: 1,
                quota: *quota,
                at: second(0),
            },
            IdKind::Ordinary,
            None,
        );
    }
    let mut receipts = reloaded(&mut receipts);
    receipts.rebuild_indexes();
    receipts
}

#[test]
fn owners_have_their_own_ids() {
    let receipts = receipts(&[
        ("a", Some("red"), 1),
        ("a", Some("blue"), 2),
        ("b", None, 3),
    ]);
    let quota = |id, owner| Some(receipts.find(ReceiptKey::new(id, owner))?.0.quota);
    assert_eq!(quota("a", Some("blue")), Some(2));
    assert_eq!(quota("a", Some("green")), None);
    assert_eq!(quota("a", None), Some(1));
    assert_eq!(quota("b", Some("green")), Some(3));
}

#[test]
fn busiest_quota_loses_its_oldest_and_all_expire() {
    let mut receipts = receipts(&[("quiet", None, 2), ("old", None, 1), ("new", None, 1)]);
    let mut header = header();
    (header.settings.finished_max, header.settings.retention_s) = (2, 100);
    header.stamp.at = second(59);
    receipts.evict(&header, BUDGET_BYTES_DEFAULT);
    assert_eq!(receipts.bytes(), 3 * RECEIPT_BYTES);

    header.stamp.at = second(60);
    receipts.evict(&header, BUDGET_BYTES_DEFAULT);
    let kept = ["quiet", "old", "new"].map(|id| receipts.find(ReceiptKey::new(id, None)).is_some());
    assert_eq!(kept, [true, false, true]);

    header.stamp.at = second(100);
    receipts.evict(&header, BUDGET_BYTES_DEFAULT);
    assert_eq!(receipts.bytes(), 0);
}

#[test]
fn budget_bounds_even_recent_receipts() {
    let ids = Vec::from_iter((0..44_000).map(|number| alloc::format!("{number}")));
    let mut receipts = receipts(&Vec::from_iter(ids.iter().map(|id| (&**id, None, 1))));
    receipts.evict(&header(), 1 << 20);
    assert_eq!(receipts.bytes() / RECEIPT_BYTES, 43_690);
}
