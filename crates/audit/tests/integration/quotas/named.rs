//! Named quotas: limits under edits, tenants, periods and repeats.

use fermata_audit::LogPlace;
use fermata_audit::quota::named::{Definition, Grant, History, Rate, Request, Window, check};
use fermata_audit::quota::{Invariant, Span};

const NONE: [Invariant; 0] = [];

fn define(history: &mut History, when: Span, count: u64, window: Window) -> &mut Definition {
    let mut definition = Definition::new(when);
    definition.shared.rates = vec![Rate::new("requests", count, window)];
    history.definitions.push(definition);
    history.definitions.last_mut().expect("a definition")
}

/// Grants a request in an entry of its own. A job runs until the history ends.
fn grant<'a>(history: &'a mut History, id: &str, at_us: i64) -> &'a mut Request {
    let index = history.grants.len() as u64;
    let mut grant = Grant::new(id, at_us, LogPlace { index, ordinal: 0 });
    grant.end_index = Some(u64::MAX);
    history.grants.push(grant);
    history.requests.entry(id.to_owned()).or_default()
}

fn violated(history: &History) -> Vec<Invariant> {
    let violations = check(history).violations;
    violations.iter().map(|it| it.invariant).collect()
}

#[test]
fn edit_acts_at_once_and_keeps_what_was_used() {
    for (edited, expected) in [
        (Span::new(15, 19), &[Invariant::QuotaLimit][..]),
        (Span::new(15, 20), &NONE),
    ] {
        let mut history = History::default();
        define(&mut history, Span::at(0), 2, Window::Fixed(1));
        define(&mut history, edited, 1, Window::Fixed(1));
        grant(&mut history, "a", 10);
        grant(&mut history, "b", 20);
        grant(&mut history, "next window", 1_000_000);
        assert_eq!(violated(&history), expected, "{edited:?}");
    }
}

#[test]
fn max_counts_running_jobs_and_keeps_its_reserve() {
    let mut history = History::default();
    let definition = define(&mut history, Span::at(0), 9, Window::Sliding(1));
    (definition.shared.max, definition.reserve_percent) = (Some(2), 1);
    grant(&mut history, "take", 1).is_take = true;
    grant(&mut history, "a", 2);
    grant(&mut history, "b", 3);
    assert_eq!(violated(&history), NONE);
    history.requests.get_mut("b").expect("a job").priority = -1;
    assert_eq!(violated(&history), [Invariant::QuotaLimit]);
    history.grants[1].end_index = Some(2);
    assert_eq!(violated(&history), NONE);
}

#[test]
fn tenant_limits_count_only_that_tenant() {
    let mut history = History::default();
    let definition = define(&mut history, Span::at(0), 9, Window::Fixed(1));
    definition.per_tenant.rates = vec![Rate::new("requests", 1, Window::Sliding(1))];
    for (id, tenant, at_us) in [("a1", "a", 1), ("b1", "b", 2), ("a2", "a", 1_000_001)] {
        grant(&mut history, id, at_us).tenant = Some(tenant.to_owned());
    }
    assert_eq!(violated(&history), NONE);
    grant(&mut history, "b2", 1_000_001).tenant = Some("b".to_owned());
    assert_eq!(violated(&history), [Invariant::TenantLimit]);
}

#[test]
fn new_period_must_give_its_allowance() {
    for (denied, expected) in [
        (Span::new(99, 100), &NONE[..]),
        (Span::at(100), &[Invariant::Denial]),
    ] {
        let mut history = History::default();
        define(&mut history, Span::at(0), 1, Window::Periods(vec![100]));
        grant(&mut history, "a", 1).is_take = true;
        let request = history.requests.entry("b".to_owned()).or_default();
        (request.is_take, request.denied) = (true, Some(denied));
        assert_eq!(violated(&history), expected, "{denied:?}");
    }
}

#[test]
fn request_is_granted_once_and_never_after_a_denial() {
    let mut history = History::default();
    define(&mut history, Span::at(0), 9, Window::Fixed(1));
    grant(&mut history, "twice", 1);
    grant(&mut history, "twice", 2);
    grant(&mut history, "denied", 3).denied = Some(Span::at(4));
    assert_eq!(violated(&history), [Invariant::GrantedOnce; 2]);
}
