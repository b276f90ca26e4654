//! Routes of API keys and sessions.

use fermata_api::auth::{AuthSettings, CreatedKey, KeyRequest, KeyView, LoginRequest, SessionView};
use fermata_api::query::PageQuery;
use fermata_api::routes;

use super::route::{Route, delete, get, post, put};
use crate::handlers::access::keys;
use crate::middleware::auth::policy::Access::{Admin, AdminKey, Identified, Public, Viewer};
use crate::middleware::auth::{logout, session};
use crate::openapi::schemas::{inline, of, page};

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::KEYS, Admin, keys::list).describe("list_keys", "List API keys", |it| {
            it.query(inline::<PageQuery>).ok(&[page::<KeyView>])
        }),
        post(routes::KEYS, AdminKey, keys::create).describe(
            "create_key",
            "Create an API key",
            |it| {
                it.body(
                    &[of::<KeyRequest>],
                    r#"{"id": "ci", "role": "submitter", "events": ["sync"]}"#,
                )
                .response(201, "The key and its secret.", &[of::<CreatedKey>])
            },
        ),
        delete(routes::KEY, AdminKey, keys::revoke).describe(
            "revoke_key",
            "Revoke an API key",
            |it| it.no_content(),
        ),
        get(routes::AUTH, Viewer, keys::get_settings)
            .unfiltered()
            .describe("get_auth", "Get whether keys are required", |it| {
                it.ok(&[of::<AuthSettings>])
            }),
        put(routes::AUTH, AdminKey, keys::put_settings).describe(
            "put_auth",
            "Set whether keys are required",
            |it| {
                it.body(&[of::<AuthSettings>], r#"{"required": true}"#)
                    .ok(&[of::<AuthSettings>])
            },
        ),
        get(routes::SESSION, Identified, session::get)
            .unfiltered()
            .never_shed()
            .describe("get_session", "Identify the sender", |it| {
                it.no_query().ok(&[of::<SessionView>])
            }),
        post(routes::SESSION, Public, session::login)
            .never_shed()
            .describe("login", "Set the session cookie", |it| {
                it.no_query()
                    .body(&[of::<LoginRequest>], r#"{"key": "API_KEY"}"#)
                    .ok(&[of::<SessionView>])
            }),
        delete(routes::SESSION, Public, logout::logout)
            .never_shed()
            .describe("logout", "End the session on all nodes", |it| {
                it.no_query().no_content().errors(&[503])
            }),
    ]
}
