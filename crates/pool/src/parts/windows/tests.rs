//! Tests of this part without `ClusterState`.

use super::*;
use crate::model::definitions::Override;
use crate::model::limits::{Align, Style};
use crate::model::rate::Rate;
use crate::model::window::Opening;
use crate::model::window::meter::Charge;
use crate::parts::definitions::Definitions;
use crate::parts::fixtures::{header, reloaded, second};
use crate::schema::tables::Tables;

/// A rate of 10 a minute, of which 8 were used at second 0.
fn charged(style: Style) -> (Windows, ScopeNumber) {
    let (mut windows, mut header) = (Windows::default(), header());
    let scope = windows.ensure_scope("rate:a", &mut header);
    let settings = Rate {
        count: 10,
        window_s: 60,
        style,
        align: Align::Utc,
        burst: 10,
    };
    let charge = Charge {
        job: None,
        settings,
        cost: 8,
    };
    windows.charge(scope, &charge, &mut header, &Definitions::default());
    (windows, scope)
}

#[test]
fn each_style_says_when_a_cost_fits() {
    for (style, opens_s) in [
        (Style::Fixed, 60),
        (Style::Sliding, 60),
        (Style::TokenBucket, 6),
    ] {
        let (windows, scope) = charged(style);
        let opening = |cost| windows.rate_opening(scope, cost, None, second(0));
        assert_eq!(opening(2), Opening::Open);
        assert_eq!(opening(3), Opening::At(second(opens_s)), "{style:?}");
    }
}

#[test]
fn override_keeps_what_was_counted() {
    let (mut windows, scope) = charged(Style::Fixed);
    let r#override = Override {
        count: Some(20),
        ..Override::default()
    };
    windows.set_override(
        scope,
        None,
        Some(super::FullOverride {
            r#override,
            large_count: None,
            author: None,
        }),
        &header(),
        &Definitions::default(),
    );
    let openings = [12, 13, 21].map(|cost| windows.rate_opening(scope, cost, None, second(0)));
    assert_eq!(
        openings,
        [Opening::Open, Opening::At(second(60)), Opening::Never]
    );
    assert_eq!(windows.check_invariants(), Ok(()));
}

#[test]
fn backoff_closes_an_open_rate_and_is_never_shortened() {
    let (mut windows, scope) = charged(Style::Fixed);
    windows.extend_backoff(scope, second(30), None);
    windows.extend_backoff(scope, second(10), None);
    assert!(!windows.is_rate_open(scope, 1, None, second(29)));
    assert!(windows.is_rate_open(scope, 1, None, second(30)));
}

#[test]
fn expired_window_is_ignored_at_once_and_swept_later() {
    let (mut windows, scope) = charged(Style::Sliding);
    assert!(windows.named_window("rate:a", second(60)).is_none());
    assert_eq!(windows.close_expired(second(59)), None);
    assert_eq!(windows.close_expired(second(60)), Some(scope));
    assert!(windows.is_idle(scope));
    windows.remove_scope(scope);

    let mut windows = reloaded(&mut windows);
    windows.rebuild_indexes();
    assert_eq!(windows.row_count(), 1);
    windows.sweep_closed();
    assert_eq!(windows.row_count(), 0);
}
