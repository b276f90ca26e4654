//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::worker::WORKER_EXPIRY_S;
use crate::parts::fixtures::{header, reloaded, second};
use crate::schema::header::Header;
use crate::schema::tables::Tables;

/// An online worker in the group `gpu`, with room for a weight of 4.
fn fleet_of_one(header: &mut Header) -> (Fleet, WorkerNumber) {
    let definition = &WorkerDefinition {
        id: "s".into(),
        // A definition may repeat a group.
        groups: ["gpu".into(), "gpu".into()].into(),
        max_jobs: Some(4),
        enabled: true,
    };
    let mut fleet = Fleet::default();
    let (worker, revision) = (fleet.add_worker(true, header).unwrap(), 1);
    fleet.apply(
        worker,
        WorkerChange::Define {
            definition,
            revision,
        },
        header,
    );
    fleet.apply(worker, WorkerChange::Seen { incarnation: "1" }, header);
    (fleet, worker)
}

fn largest_fit(fleet: &Fleet) -> Option<u32> {
    (1..=4).rfind(|&weight| {
        let request = Request {
            targets: &["gpu".into()],
            weight,
            algo: Algo::FewestJobs,
            last_pick: None,
            seed: 0,
        };
        fleet.capacity().pick(&request).is_some()
    })
}

#[test]
fn capacity_follows_load_reservations_and_groups() {
    let mut header = header();
    let (mut fleet, worker) = fleet_of_one(&mut header);
    fleet.apply(worker, WorkerChange::AttemptStarted { weight: 1 }, &header);
    assert_eq!(largest_fit(&fleet), Some(3));
    fleet.set_reserved(worker, Some(2));
    assert_eq!(largest_fit(&fleet), Some(1));
    fleet.apply(worker, WorkerChange::LeaveGroup("gpu"), &header);
    assert_eq!(largest_fit(&fleet), None);
    assert_eq!(fleet.other_members("gpu"), []);
}

#[test]
fn idle_worker_expires_with_all_its_rows() {
    let mut header = header();
    let (mut fleet, worker) = fleet_of_one(&mut header);
    fleet.set_owner(worker, "team".into());
    assert_eq!(fleet.next_deadline(), None);
    fleet.apply(worker, WorkerChange::Offline, &header);
    let mut fleet = reloaded(&mut fleet);
    fleet.rebuild_indexes();
    assert_eq!(fleet.next_deadline(), Some(second(WORKER_EXPIRY_S)));
    header.stamp.at = second(WORKER_EXPIRY_S);
    fleet.expire_workers(&mut header);
    assert_eq!(fleet.row_count(), 0);
}
