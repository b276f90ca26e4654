//! Checks the router, the access policy and the OpenAPI document against the declarations, and the
//! declared roles against the documentation.

use std::collections::BTreeSet;

use axum::body::Body;
use fermata_api::headers::JSON;
use fermata_api::routes;
use fermata_pool::format::FORMAT_LATEST;
use fermata_replica::{Replica, Start, Timing, Zone};
use serde_json::Value;
use tokio::sync::watch;

use super::*;
use crate::config::{Config, Options};
use crate::middleware::auth::policy::{Access, Rule};

fn rules() -> impl Iterator<Item = Rule> {
    ROUTES.iter().map(|route| route.endpoint.rule)
}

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
    let listed = rules().map(|rule| format!("{} {}", rule.method, rule.path));
    assert_eq!(routed, listed.collect());
    replica.shutdown().await.unwrap();
}

/// `tests/integration/auth/roles.rs` sends requests for every cell of the documented table.
#[test]
fn declared_roles_match_the_documented_table() {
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
    let listed = rules().map(|rule| (rule.method, rule.path, rule.access.name()));
    assert_eq!(documented, listed.collect());
}

/// The documented table does not tell these kinds of "anyone" and "admin" apart.
#[test]
fn special_access_levels_are_limited_to_known_routes() {
    let with = |access| {
        let matching = rules().filter(|rule| rule.access == access);
        Vec::from_iter(matching.map(|rule| format!("{} {}", rule.method, rule.path)))
    };
    assert_eq!(
        with(Access::Asset),
        ["GET /openapi.json", "GET /", "GET /assets/{id}"]
    );
    assert_eq!(with(Access::Identified), ["GET /v1/session"]);
    assert_eq!(
        with(Access::AdminKey),
        [
            "POST /v1/keys",
            "DELETE /v1/keys/{id}",
            "PUT /v1/settings/auth"
        ]
    );
}

#[test]
fn every_route_is_described_with_its_role() {
    let document: Value = serde_json::from_str(&OPENAPI).unwrap();
    let mut ids = BTreeSet::new();
    for rule in rules() {
        let (method, path) = (rule.method, rule.path);
        let operation = &document["paths"][path][method.to_lowercase()];
        assert_eq!(operation["x-role"], rule.access.name(), "{method} {path}");
        if let Some(body) = operation.get("requestBody") {
            let example = &body["content"][JSON]["example"];
            assert!(example.is_object(), "{method} {path}");
        }
        ids.insert(operation["operationId"].as_str().unwrap());
    }
    assert_eq!(ids.len(), ROUTES.len());
}

#[test]
fn every_reference_resolves() {
    let document: Value = serde_json::from_str(&OPENAPI).unwrap();
    for pointer in OPENAPI.split('"').filter(|it| it.starts_with("#/")) {
        assert!(document.pointer(&pointer[1..]).is_some(), "{pointer}");
    }
}
