//! Checks the lookup of routes and the OpenAPI document against the declarations.

use std::collections::BTreeSet;

use fermata_api::headers::JSON;
use fermata_api::routes;
use serde_json::Value;

use super::*;
use crate::middleware::auth::policy::{Access, Rule};

fn rules() -> impl Iterator<Item = Rule> {
    ROUTES.iter().map(|route| route.endpoint.rule)
}

#[test]
fn every_route_is_found_with_its_id() {
    for (index, rule) in rules().enumerate() {
        let (method, path) = (rule.method.parse().unwrap(), routes::path(rule.path, "a/b"));
        assert_eq!(POLICY.find(&method, &path), Ok(index), "{method} {path}");
        let id = rule.id_range(&path).map(|range| &path[range]);
        assert_eq!(id, rule.path.contains("{id}").then_some("a%2Fb"));
    }
}

#[test]
fn allowed_methods_include_head() {
    assert_eq!(POLICY.allowed_methods(routes::JOBS), "POST,GET,HEAD");
    assert_eq!(
        POLICY.find(&Method::HEAD, routes::JOBS),
        POLICY.find(&Method::GET, routes::JOBS)
    );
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
