//! Routes of named quotas, takes and charges.

use fermata_api::credits::{ClearCreditsRequest, CreditRequest, CreditView};
use fermata_api::flow::TenantsQuery;
use fermata_api::named_quotas::{
    PlanAssignment, Quota, QuotaCharge, QuotaReceipt, QuotaTake, TakeQuery, TakeResults,
    TenantUsage,
};
use fermata_api::query::PageQuery;
use fermata_api::quota_controls::{
    ClearLimitsRequest, ClearQuery, QuotaBackoffRequest, QuotaOverrideRequest, QuotaOverrides,
    QuotaResetRequest, QuotaResetView,
};
use fermata_api::quotas::BackoffView;
use fermata_api::routes;
use fermata_api::usage::{Spending, SpendingQuery};
use fermata_api::warnings::{QuotaCheck, QuotaCheckResult};
use serde_json::Value;

use super::route::{Route, delete, get, post, put};
use crate::handlers::quotas::{
    backoffs, credits, declarations, definitions, overrides, plans, tenants,
};
use crate::handlers::takes;
use crate::handlers::usage::spending;
use crate::middleware::auth::policy::Access::{Admin, Submitter, Viewer};
use crate::openapi::Operation;
use crate::openapi::schemas::{Schemas, inline, of, page};

const QUOTA: &str = r#"{"max": 20, "rates": [
    {"count": 500, "per_seconds": 60},
    {"unit": "tokens", "count": 50000000, "period": "month", "time_zone": "America/Los_Angeles"}]}"#;
const COST: &str = r#"{"cost": {"tokens": 1200}, "tenant": "acme"}"#;
const OVERRIDE: &str =
    r#"{"max": 5, "rates": [{"count": 250, "per_seconds": 60}], "note": "incident 7"}"#;
const CHECK: &str =
    r#"{"quota": {"rates": [{"unit": "microusd", "count": 800, "period": "month"}]}}"#;
const CLEAR: &str = r#"{"max": true, "rates": [{"unit": "tokens", "period": "month"}]}"#;
const CREDIT: &str =
    r#"{"rates": [{"unit": "tokens", "period": "month", "count": 5000000}], "note": "ticket 7"}"#;
const WITHDRAWAL: &str = r#"{"rates": [{"unit": "tokens", "period": "month"}]}"#;
const RESET: &str = r#"{"rates": [{"unit": "tokens", "period": "month"}], "dry_run": true}"#;

pub(super) fn routes() -> Vec<Route> {
    let mut routes = vec![
        post(routes::QUOTA_TAKE, Submitter, takes::quota::take)
            .filtered()
            .waits_for_take()
            .describe("take_quota", "Take from all rates of a quota", |it| {
                let it = named(it).query(inline::<TakeQuery>);
                with_receipt(it.optional_body(&[of::<QuotaTake>], COST), &[take_receipt])
                    .errors(&[429])
            }),
        post(routes::QUOTA_CHARGE, Submitter, takes::quota::charge)
            .filtered()
            .describe("charge_quota", "Record usage of a quota", |it| {
                with_receipt(
                    named(it).optional_body(&[of::<QuotaCharge>], COST),
                    &[of::<QuotaReceipt>],
                )
            }),
        get(routes::QUOTAS, Viewer, definitions::list)
            .filtered()
            .describe("list_quotas", "List quotas", |it| {
                it.query(inline::<PageQuery>).ok(&[page::<Quota>])
            }),
        put(routes::QUOTA, Admin, definitions::put)
            .preconditions()
            .describe("put_quota", "Create or replace a quota", |it| {
                named(it)
                    .body(&[of::<Quota>], QUOTA)
                    .ok(&[of::<Quota>])
                    .with_revision()
            }),
        get(routes::QUOTA, Viewer, definitions::get)
            .for_billing()
            .filtered()
            .describe("get_quota", "Get a quota and its usage", |it| {
                named(it).ok(&[of::<Quota>]).with_revision()
            }),
        delete(routes::QUOTA, Admin, definitions::delete)
            .preconditions()
            .describe("delete_quota", "Delete a quota", |it| {
                named(it).no_content().with_revision()
            }),
        get(routes::QUOTA_TENANTS, Viewer, tenants::list)
            .for_billing()
            .filtered()
            .describe(
                "list_quota_tenants",
                "List a quota's usage by tenant",
                |it| {
                    named(it)
                        .query(inline::<TenantsQuery>)
                        .ok(&[page::<TenantUsage>])
                },
            ),
    ];
    routes.extend(from_code());
    routes.extend(views());
    routes.extend(controls());
    routes.extend(assignments());
    routes.extend(credits());
    routes
}

fn views() -> [Route; 3] {
    [
        get(routes::QUOTA_TENANT, Viewer, tenants::get)
            .for_billing()
            .filtered()
            .describe(
                "get_quota_tenant",
                "Get a tenant's limits and spending",
                |it| named(it).ok(&[of::<TenantUsage>]),
            ),
        get(routes::QUOTA_SPENDING, Viewer, spending::get)
            .for_billing()
            .filtered()
            .describe("get_quota_spending", "Get spending by quota", |it| {
                named(it)
                    .query(inline::<SpendingQuery>)
                    .ok_as("text/csv")
                    .ok(&[of::<Spending>])
            }),
        post(routes::QUOTA_CHECK, Viewer, definitions::check).describe(
            "check_quota",
            "Check a quota without storing it",
            |it| {
                named(it)
                    .body(&[of::<QuotaCheck>], CHECK)
                    .ok(&[of::<QuotaCheckResult>])
            },
        ),
    ]
}

fn from_code() -> Vec<Route> {
    vec![
        post(routes::QUOTA_DECLARE, Submitter, declarations::declare)
            .filtered()
            .describe(
                "declare_quota",
                "Apply the new, lower limits that code declares",
                |it| named(it).body(&[of::<Quota>], QUOTA).ok(&[of::<Quota>]),
            ),
        post(routes::QUOTA_DEFINE, Admin, declarations::define).describe(
            "define_quota",
            "Replace the limits that code has declared",
            |it| named(it).body(&[of::<Quota>], QUOTA).ok(&[of::<Quota>]),
        ),
    ]
}

fn controls() -> Vec<Route> {
    vec![
        get(routes::QUOTA_OVERRIDES, Viewer, overrides::list).describe(
            "list_quota_overrides",
            "List a quota's overrides",
            |it| named(it).ok(&[of::<QuotaOverrides>]),
        ),
        post(routes::QUOTA_OVERRIDES, Admin, overrides::set).describe(
            "override_quota",
            "Override limits of a quota",
            |it| {
                named(it)
                    .body(&[of::<QuotaOverrideRequest>], OVERRIDE)
                    .ok(&[of::<QuotaOverrides>])
            },
        ),
        delete(routes::QUOTA_OVERRIDES, Admin, overrides::clear).describe(
            "clear_quota_overrides",
            "Clear a quota's overrides",
            |it| named(it).query(inline::<ClearQuery>).no_content(),
        ),
        post(
            routes::QUOTA_OVERRIDES_CLEAR,
            Admin,
            overrides::clear_limits,
        )
        .describe(
            "clear_quota_limits",
            "Clear the overrides of some limits",
            |it| {
                named(it)
                    .body(&[of::<ClearLimitsRequest>], CLEAR)
                    .ok(&[of::<QuotaOverrides>])
            },
        ),
        post(routes::QUOTA_BACKOFF, Submitter, backoffs::extend)
            .filtered()
            .describe(
                "back_off_quota",
                "Start a backoff of a quota or a tenant",
                |it| {
                    named(it)
                        .body(
                            &[of::<QuotaBackoffRequest>],
                            r#"{"for_s": 30, "tenant": "acme"}"#,
                        )
                        .ok(&[of::<BackoffView>])
                },
            ),
        delete(routes::QUOTA_BACKOFF, Admin, backoffs::clear).describe(
            "clear_quota_backoff",
            "End the backoff of a quota or a tenant",
            |it| named(it).query(inline::<ClearQuery>).no_content(),
        ),
        post(routes::QUOTA_RESET, Admin, overrides::reset).describe(
            "reset_quota",
            "Reset rates of a quota",
            |it| {
                named(it)
                    .optional_body(&[of::<QuotaResetRequest>], RESET)
                    .ok(&[of::<QuotaResetView>])
            },
        ),
    ]
}

fn assignments() -> [Route; 2] {
    [
        put(routes::QUOTA_TENANT, Admin, plans::assign)
            .for_billing()
            .describe("assign_plan", "Give a tenant a plan or billing day", |it| {
                named(it)
                    .body(&[of::<PlanAssignment>], r#"{"plan": "gold"}"#)
                    .ok(&[of::<TenantUsage>])
            }),
        delete(routes::QUOTA_TENANT, Admin, plans::unassign)
            .for_billing()
            .describe("unassign_plan", "End a tenant's assignment", |it| {
                let preferred = "The tenant, with `Prefer: return=representation`.";
                named(it)
                    .no_content()
                    .response(200, preferred, &[of::<TenantUsage>])
                    .headers(&["Prefer"], &[])
            }),
    ]
}

fn credits() -> [Route; 2] {
    [
        post(routes::QUOTA_CREDITS, Admin, credits::grant)
            .for_billing()
            .describe("credit_quota", "Add to budgets for this period", |it| {
                named(it)
                    .body(&[of::<CreditRequest>], CREDIT)
                    .ok(&[of::<CreditView>])
                    .headers(&["Idempotency-Key"], &[])
            }),
        post(routes::QUOTA_CREDITS_CLEAR, Admin, credits::clear)
            .for_billing()
            .describe(
                "clear_quota_credits",
                "Withdraw this period's credits",
                |it| {
                    named(it)
                        .body(&[of::<ClearCreditsRequest>], WITHDRAWAL)
                        .ok(&[of::<CreditView>])
                },
            ),
    ]
}

fn named(operation: Operation) -> Operation {
    operation.id_pattern("^.+$", "openai")
}

/// Also registers the further fields of a take with `tenants`.
fn take_receipt(schemas: &mut Schemas) -> Value {
    of::<TakeResults>(schemas);
    of::<QuotaReceipt>(schemas)
}

fn with_receipt(operation: Operation, receipt: &'static [fn(&mut Schemas) -> Value]) -> Operation {
    operation
        .ok(receipt)
        .headers(&["Idempotency-Key"], &["RateLimit", "RateLimit-Policy"])
}
