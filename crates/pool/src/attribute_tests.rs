//! Attribute lists, and their equivalence to the commands and rows of format 2 (S74).

use crate::engine::ClusterState;
use crate::engine::restore::Restore;
use crate::model::attribute::Attribute;
use crate::model::command::{Command, Entry, Executor, JobRequest, Term};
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

fn apply_after(state: &mut ClusterState, seconds: u64, command: Command) -> Outcome {
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(state.now().plus_s(seconds)),
        commands: vec![command],
    };
    state.apply(1, &entry).outcomes.unwrap().remove(0)
}

fn accept(state: &mut ClusterState, command: Command) {
    let command = command.for_format(state.format());
    let outcome = apply_after(state, 0, command);
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
}

fn pool_on(format: u32) -> ClusterState {
    let mut state = ClusterState::new();
    apply_after(&mut state, 1, Command::Takeover);
    accept(&mut state, Command::RaiseFormat { to: format });
    state
}

fn restored(state: &mut ClusterState) -> ClusterState {
    let mut restore = Restore::default();
    state.begin_walk().unwrap();
    while state.walk(1, &mut |row| restore.push(row.clone()).unwrap()) {}
    restore.finish().unwrap()
}

fn submit(id: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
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
        submit("j").with(origin.to_vec()),
        submit("j").with([&options[..], &origin].concat()),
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
    let with_tenant = || submit("j").with(vec![tenant()]);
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
            submit("j").with(vec![tenant(); 2]),
            "attributes",
        ),
        (
            ATTRIBUTES,
            put_event("e").with(vec![tenant()]),
            "attributes",
        ),
    ] {
        let mut state = pool_on(format);
        let before = state.digest();
        match apply_after(&mut state, 0, command) {
            Outcome::Refused(Refusal::Invalid(error)) => assert_eq!(&*error.field, field),
            outcome => panic!("{outcome:?}"),
        }
        assert_eq!(state.digest(), before);
    }
}

#[test]
fn conversion_to_format_2_never_drops_an_attribute() {
    let invalid = submit("j").with(vec![tenant(), Attribute::Count(1)]);
    assert_eq!(invalid.clone().for_format(QUOTAS), invalid);
}

#[test]
fn rows_of_both_formats_survive_a_snapshot_and_are_removed_with_their_owner() {
    let mut state = pool_on(QUOTAS);
    for id in ["old", "new"] {
        accept(&mut state, submit(id).with(vec![Attribute::Trace(TRACE)]));
        accept(
            &mut state,
            put_event(id).with(vec![Attribute::NoInheritedRates]),
        );
        accept(&mut state, Command::RaiseFormat { to: ATTRIBUTES });
    }
    let mut state = restored(&mut state);
    let rows = |state: &mut ClusterState| {
        [
            RowKind::JobOrigin,
            RowKind::JobAttributes,
            RowKind::NoInheritedRates,
            RowKind::DefinitionAttributes,
        ]
        .map(|kind| state.count_rows(kind))
    };
    assert_eq!(rows(&mut state), [1; 4]);
    for id in ["old", "new"] {
        assert_eq!(state.trace_context(id), Some(TRACE));
        assert!(!state.inherits_rates(id));
        accept(&mut state, put_event(id));
        assert!(state.inherits_rates(id));
        accept(&mut state, Command::Cancel { job: id.into() });
    }
    let retention_s = state.failed_retention_s().unwrap();
    apply_after(&mut state, retention_s, Command::ResetStats);
    assert_eq!(rows(&mut state), [0; 4]);
}

#[test]
fn retry_in_another_trace_is_the_same_submission() {
    let mut state = pool_on(ATTRIBUTES);
    accept(&mut state, submit("j").with(vec![tenant()]));
    let retry = submit("j").with(vec![Attribute::Trace(TRACE), tenant()]);
    accept(&mut state, retry);
    assert_eq!(state.trace_context("j"), None);
    let other = apply_after(&mut state, 0, submit("j"));
    assert_eq!(other, Outcome::Refused(Refusal::IdConflict));
}
