//! Routes of membership, formats, backups and the audit log.

use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::cluster::{ClusterStatus, FormatView, MemberBody, TimeChange, TransferRequest};
use fermata_api::leader::{LeaderQuery, LeaderView};
use fermata_api::routes;
use fermata_pool::format::FORMAT_LATEST;

use super::route::{Route, delete, get, post};
use crate::handlers::access::audit;
use crate::handlers::cluster::{backup, leader, members, time, upgrade};
use crate::middleware::auth::policy::Access::{Admin, Viewer};
use crate::openapi::schemas::{inline, of, page};

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::CLUSTER, Viewer, members::get)
            .for_billing()
            .unfiltered()
            .local()
            .describe("get_cluster", "Get the cluster status", |it| {
                it.ok(&[of::<ClusterStatus>])
            }),
        get(routes::LEADER, Viewer, leader::get)
            .for_billing()
            .unfiltered()
            .local()
            .background()
            .describe("get_leader", "Get or wait for the leader", |it| {
                it.query(inline::<LeaderQuery>).ok(&[of::<LeaderView>])
            }),
        post(routes::MEMBERS, Admin, members::add_member).describe(
            "add_member",
            "Add a node",
            |it| {
                it.body(
                &[of::<MemberBody>],
                r#"{"id": 4, "peer_address": "node4:7401", "client_url": "https://node4:7400"}"#,
            )
            .ok(&[of::<ClusterStatus>])
            },
        ),
        delete(routes::MEMBER, Admin, members::remove_member).describe(
            "remove_member",
            "Remove a node",
            |it| it.integer_id(3).no_content(),
        ),
        post(routes::TRANSFER, Admin, members::transfer).describe(
            "transfer_leadership",
            "Transfer leadership",
            |it| {
                it.optional_body(&[of::<TransferRequest>], r#"{"to": 2}"#)
                    .ok(&[of::<ClusterStatus>])
            },
        ),
        get(routes::FORMAT, Viewer, upgrade::format)
            .for_billing()
            .unfiltered()
            .local()
            .describe("get_format", "Get the state format", |it| {
                it.ok(&[of::<FormatView>])
            }),
        post(routes::UPGRADE, Admin, upgrade::upgrade)
            .needs_format(FORMAT_LATEST)
            .describe("upgrade", "Raise the state format", |it| {
                it.ok(&[of::<FormatView>])
            }),
        post(routes::TIME, Admin, time::set).describe(
            "set_time",
            "Set cluster time to the nodes' clocks",
            |it| it.ok(&[of::<TimeChange>]),
        ),
        get(routes::BACKUP, Admin, backup::get).local().describe(
            "get_backup",
            "Download a backup",
            |it| it.ok_as("application/octet-stream"),
        ),
        get(routes::AUDIT, Admin, audit::list).describe("list_audit", "List audit records", |it| {
            it.query(inline::<AuditQuery>).ok(&[page::<AuditEntry>])
        }),
    ]
}
