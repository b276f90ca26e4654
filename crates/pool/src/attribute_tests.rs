//! Attribute lists, and their equivalence to the commands and rows of format 2 (S74).

use crate::engine::Pool;
use crate::engine::restore::Restore;
use crate::model::attribute::Attribute;
use crate::model::command::{Claim, Command, Entry, Executor, Launch};
use crate::model::definitions::{Event, Override};
use crate::model::format::{ATTRIBUTES, QUOTAS};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::quota::{Cost, Throttle};
use crate::model::time::Stamp;
use crate::model::trace::TraceContext;
use crate::schema::rows::RowKind;
use alloc::boxed::Box;
use alloc::vec;

const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

fn apply_after(pool: &mut Pool, seconds: u64, command: Command) -> Outcome {
    let entry = Entry {
        claim: Claim(1),
        stamp: Stamp::utc(pool.now().plus_s(seconds)),
        commands: vec![command],
    };
    pool.apply(1, &entry).outcomes.unwrap().remove(0)
}

fn accept(pool: &mut Pool, command: Command) {
    let command = command.for_format(pool.format());
    let outcome = apply_after(pool, 0, command);
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

fn pool_on(format: u32) -> Pool {
    let mut pool = Pool::new();
    apply_after(&mut pool, 1, Command::Takeover);
    accept(&mut pool, Command::RaiseFormat { to: format });
    pool
}

fn restored(pool: &mut Pool) -> Pool {
    let mut restore = Restore::default();
    pool.begin_walk().unwrap();
    while pool.walk(1, &mut |row| restore.push(row.clone()).unwrap()) {}
    restore.finish().unwrap()
}

fn launch(id: &str) -> Command {
    Command::Launch(Box::new(Launch {
        id: id.into(),
        executor: Some(Executor::Caller),
        ..Launch::default()
    }))
}

fn put_event(id: &str) -> Command {
    Command::PutEvent {
        event: Box::new(Event {
            id: id.into(),
            ..Event::default()
        }),
        if_revision: None,
    }
}

fn tenant() -> Attribute {
    Attribute::Tenant("acme".into())
}

#[test]
fn commands_convert_to_format_2_and_back() {
    let costs = Attribute::Costs(vec![Cost {
        window: "rate:k".into(),
        amount: 5,
    }]);
    let throttle = Attribute::Throttle(Throttle {
        retry_after_s: 3,
        window: None,
    });
    let completion = Command::Completed {
        job: "j".into(),
        attempt: 1,
        code: 0,
        description: "done".into(),
        from: None,
    };
    let put_override = Command::PutOverride {
        scope: "cap:k".into(),
        sizes: Override::default(),
    };
    let origin = [Attribute::Key("k".into()), Attribute::Trace(TRACE)];
    let options = [costs.clone(), tenant(), Attribute::NoInheritedRates];
    for command in [
        launch("j").with(origin.to_vec()),
        launch("j").with([&options[..], &origin].concat()),
        completion.with(vec![costs, throttle]),
        put_override.with(vec![Attribute::Count(1 << 33)]),
        Command::By {
            actor: "admin".into(),
            command: Box::new(put_event("e").with(vec![Attribute::NoInheritedRates])),
        },
    ] {
        assert_eq!(command.format(), ATTRIBUTES);
        let legacy = command.clone().for_format(QUOTAS);
        assert_eq!(legacy.format(), QUOTAS, "{legacy:?}");
        assert_eq!(legacy.for_format(ATTRIBUTES), command);
    }
}

#[test]
fn invalid_attribute_lists_are_rejected() {
    let with_tenant = || launch("j").with(vec![tenant()]);
    let nested = Command::With {
        command: Box::new(with_tenant()),
        attributes: vec![],
    };
    for (format, command, field) in [
        (QUOTAS, with_tenant(), "command"),
        (ATTRIBUTES, nested, "command"),
        (ATTRIBUTES, with_tenant().with(vec![tenant()]), "attributes"),
        (
            ATTRIBUTES,
            launch("j").with(vec![tenant(); 2]),
            "attributes",
        ),
        (
            ATTRIBUTES,
            put_event("e").with(vec![tenant()]),
            "attributes",
        ),
    ] {
        let mut pool = pool_on(format);
        let before = pool.digest();
        match apply_after(&mut pool, 0, command) {
            Outcome::Refused(Refusal::Invalid(error)) => assert_eq!(&*error.field, field),
            outcome => panic!("{outcome:?}"),
        }
        assert_eq!(pool.digest(), before);
    }
}

#[test]
fn conversion_to_format_2_never_drops_an_attribute() {
    let invalid = launch("j").with(vec![tenant(), Attribute::Count(1)]);
    assert_eq!(invalid.clone().for_format(QUOTAS), invalid);
}

#[test]
fn rows_of_both_formats_survive_a_snapshot_and_are_removed_with_their_owner() {
    let mut pool = pool_on(QUOTAS);
    for id in ["old", "new"] {
        accept(&mut pool, launch(id).with(vec![Attribute::Trace(TRACE)]));
        accept(
            &mut pool,
            put_event(id).with(vec![Attribute::NoInheritedRates]),
        );
        accept(&mut pool, Command::RaiseFormat { to: ATTRIBUTES });
    }
    let mut pool = restored(&mut pool);
    let rows = |pool: &mut Pool| {
        [
            RowKind::JobOrigin,
            RowKind::JobAttributes,
            RowKind::NoInheritedRates,
            RowKind::DefinitionAttributes,
        ]
        .map(|kind| pool.count_rows(kind))
    };
    assert_eq!(rows(&mut pool), [1; 4]);
    for id in ["old", "new"] {
        assert_eq!(pool.trace_context(id), Some(TRACE));
        assert!(!pool.inherits_rates(id));
        accept(&mut pool, put_event(id));
        assert!(pool.inherits_rates(id));
        accept(&mut pool, Command::Cancel { job: id.into() });
    }
    let retention_s = pool.failed_retention_s().unwrap();
    apply_after(&mut pool, retention_s, Command::ResetStats);
    assert_eq!(rows(&mut pool), [0; 4]);
}

#[test]
fn retry_in_another_trace_is_the_same_launch() {
    let mut pool = pool_on(ATTRIBUTES);
    accept(&mut pool, launch("j").with(vec![tenant()]));
    let retry = launch("j").with(vec![Attribute::Trace(TRACE), tenant()]);
    accept(&mut pool, retry);
    assert_eq!(pool.trace_context("j"), None);
    let other = apply_after(&mut pool, 0, launch("j"));
    assert_eq!(other, Outcome::Refused(Refusal::IdConflict));
}
