//! The router, the access table and the documented table must list the same routes.

use std::collections::BTreeSet;

use axum::body::Body;
use fermata_replica::{Replica, Start, Timing, Zone};
use tokio::sync::watch;

use super::*;
use crate::config::{Config, Options};
use crate::middleware::auth::policy::RULES;

#[tokio::test]
async fn every_route_has_an_access_rule() {
    let data = tempfile::tempdir().unwrap();
    let config = fermata_replica::Config {
        node: 1,
        data: data.path().to_owned(),
        peer_listen: "127.0.0.1:0".parse().unwrap(),
        peer_advertise: "127.0.0.1:0".to_owned(),
        client_url: "http://127.0.0.1:1".to_owned(),
        time_zone: Zone::named("UTC").unwrap(),
        timing: Timing::Normal,
        start: Start::Bootstrap,
        format_max: FORMAT_LATEST,
    };
    let replica = Replica::open(config).await.unwrap();
    let (_close, closing) = watch::channel(false);
    let app = AppState::new(
        replica.clone(),
        &Config::default(),
        Options::default(),
        closing,
    );
    let router = router(&app);
    // axum lists its paths only in `Debug` output, and their methods only in `Allow`.
    let debug = format!("{router:?}");
    let mut routed = BTreeSet::new();
    for path in debug
        .split('"')
        .filter(|it| it.starts_with('/') && !it.contains("__private__"))
    {
        let request = Request::trace(routes::path(path, "x"))
            .body(Body::empty())
            .unwrap();
        let response = handle(router.clone(), request).await;
        let methods = response.headers()["allow"].to_str().unwrap().split(',');
        routed.extend(
            methods
                .filter(|it| *it != "HEAD")
                .map(|method| format!("{method} {path}")),
        );
    }
    let listed = RULES
        .iter()
        .map(|(method, path, _)| format!("{method} {path}"));
    assert_eq!(routed, listed.collect());
    replica.shutdown().await.unwrap();
}

/// `tests/edge/auth/roles.rs` sends requests for every cell of the documented table.
#[test]
fn the_documented_table_is_the_access_table() {
    let page = include_str!("../../../../docs/authentication.md");
    let mut documented = BTreeSet::new();
    for row in page.lines().filter(|line| line.starts_with("| `/")) {
        let mut cells = row
            .split('|')
            .skip(1)
            .map(|cell| cell.trim_matches([' ', '`']));
        let path = cells.next().unwrap();
        let roles = ["GET", "POST", "PUT", "DELETE"].into_iter().zip(cells);
        documented.extend(
            roles
                .filter(|(_, role)| !role.is_empty())
                .map(|(method, role)| (method, path, role)),
        );
    }
    let listed = RULES
        .iter()
        .map(|&(method, path, access)| (method, path, access.name()));
    assert_eq!(documented, listed.collect());
}
