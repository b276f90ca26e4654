//! Tests of this part without `Pool`.

use super::*;
use crate::model::server::SERVER_EXPIRY_S;
use crate::parts::fixtures::{header, reloaded, second};
use crate::schema::header::Header;
use crate::schema::tables::Tables;

/// An online server in the group `gpu`, with room for a weight of 4.
fn fleet_of_one(header: &mut Header) -> (Fleet, ServerNumber) {
    let definition = &ServerDefinition {
        id: "s".into(),
        // A definition may repeat a group.
        groups: ["gpu".into(), "gpu".into()].into(),
        max_jobs: Some(4),
        enabled: true,
    };
    let mut fleet = Fleet::default();
    let (server, revision) = (fleet.add_server(true, header).unwrap(), 1);
    fleet.apply(
        server,
        ServerChange::Define {
            definition,
            revision,
        },
        header,
    );
    fleet.apply(server, ServerChange::Seen { incarnation: "1" }, header);
    (fleet, server)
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
    let (mut fleet, server) = fleet_of_one(&mut header);
    fleet.apply(server, ServerChange::AttemptStarted { weight: 1 }, &header);
    assert_eq!(largest_fit(&fleet), Some(3));
    fleet.set_reserved(server, Some(2));
    assert_eq!(largest_fit(&fleet), Some(1));
    fleet.apply(server, ServerChange::LeaveGroup("gpu"), &header);
    assert_eq!(largest_fit(&fleet), None);
    assert_eq!(fleet.other_members("gpu"), []);
}

#[test]
fn idle_server_expires_with_all_its_rows() {
    let mut header = header();
    let (mut fleet, server) = fleet_of_one(&mut header);
    fleet.set_owner(server, "team".into());
    assert_eq!(fleet.next_deadline(), None);
    fleet.apply(server, ServerChange::Offline, &header);
    let mut fleet = reloaded(&mut fleet);
    fleet.rebuild_indexes();
    assert_eq!(fleet.next_deadline(), Some(second(SERVER_EXPIRY_S)));
    header.stamp.at = second(SERVER_EXPIRY_S);
    fleet.expire_servers(&mut header);
    assert_eq!(fleet.row_count(), 0);
}
