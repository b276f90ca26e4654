//! The audit log is bounded, replicated, and has one record per successful operator command.

use fermata_pool::ClusterState;
use fermata_pool::audit::{
    ACTOR_BYTES_MAX, AUDIT_RECORDS_MAX, Action, AuditRecord, Field, VALUES_BYTES_MAX, Value,
};
use fermata_pool::command::{
    Category, Command, Entry, Event, Header, JobRequest, MemberChange, OnFailure, Override,
    Settings, StartAction, Term, WorkerDefinition,
};
use fermata_pool::format::{AUDIT_VALUES, FORMAT_LATEST};
use fermata_pool::outcome::Outcome;
use fermata_pool::snapshot::{Restore, Row};
use fermata_pool::time::{Instant, Stamp};
use std::ops::RangeInclusive;

/// Applies commands, each in an entry of its own.
struct Log {
    state: ClusterState,
    index: u64,
}

impl Log {
    fn new() -> Self {
        let mut log = Self {
            state: ClusterState::new(),
            index: 0,
        };
        log.apply(Command::Takeover);
        log
    }

    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(Instant::from_ms(1_780_000_000_000 + self.index as i64)),
            commands: vec![command],
        };
        let outcomes = self.state.apply(self.index, &entry).outcomes;
        outcomes.expect("the current term").remove(0)
    }

    fn apply_as(&mut self, actor: &str, command: Command) -> Outcome {
        self.apply(Command::By {
            actor: actor.into(),
            command: Box::new(command),
        })
    }

    fn newest(&self) -> AuditRecord {
        let record = self.state.audit(None).next();
        record.expect("a record").1.clone()
    }
}

fn put_event(title: &str, enabled: bool) -> Command {
    Command::PutEvent {
        event: Box::new(Event {
            id: "e".into(),
            title: title.into(),
            enabled,
            ..Event::default()
        }),
        if_revision: None,
    }
}

/// Adds a start action to the disabled event `b`.
fn put_start_action() -> Command {
    let Command::PutEvent { mut event, .. } = put_event("b", false) else {
        panic!("expected PutEvent");
    };
    event.on_start = Some(Box::new(StartAction {
        url: "http://hooks.example/".into(),
        headers: Vec::new(),
        timeout_s: 1,
        on_failure: OnFailure::Abort,
    }));
    Command::PutEvent {
        event,
        if_revision: None,
    }
}

fn put_worker(max_jobs: u32) -> Command {
    Command::PutWorker {
        worker: WorkerDefinition {
            id: "s".into(),
            groups: Vec::new(),
            max_jobs: Some(max_jobs),
            enabled: true,
        },
        if_revision: None,
    }
}

fn scope() -> Box<str> {
    "cap:k".into()
}

/// A command with its expected action, target, revision and description.
type Change = (Command, Action, &'static str, Option<u64>, &'static str);

fn every_change() -> Vec<Change> {
    [
        definition_changes(),
        worker_and_window_changes(),
        member_changes(),
    ]
    .concat()
}

fn definition_changes() -> Vec<Change> {
    let category = Category {
        id: "c".into(),
        ..Category::default()
    };
    let settings = Settings {
        lease_s: 31,
        ..Settings::default()
    };
    vec![
        (put_event("a", true), Action::PutEvent, "e", Some(1), "new"),
        (
            put_event("b", false),
            Action::PutEvent,
            "e",
            Some(2),
            "changed: title, enabled",
        ),
        (
            put_event("b", false),
            Action::PutEvent,
            "e",
            Some(3),
            "nothing changed",
        ),
        (
            put_start_action(),
            Action::PutEvent,
            "e",
            Some(4),
            "changed: on_start",
        ),
        (
            Command::DeleteEvent {
                event: "e".into(),
                if_revision: None,
            },
            Action::DeleteEvent,
            "e",
            None,
            "",
        ),
        (
            Command::PutCategory {
                category: Box::new(category),
                if_revision: None,
            },
            Action::PutCategory,
            "c",
            // Above all deleted revisions.
            Some(5),
            "new",
        ),
        (
            Command::DeleteCategory {
                category: "c".into(),
                if_revision: None,
            },
            Action::DeleteCategory,
            "c",
            None,
            "",
        ),
        (
            Command::PutSettings {
                settings: Box::new(settings),
                if_revision: None,
            },
            Action::PutSettings,
            "",
            Some(1),
            "changed: lease_s from 30 to 31",
        ),
    ]
}

fn worker_and_window_changes() -> Vec<Change> {
    let sizes = Override {
        amount: Some(0),
        note: "vendor is down".into(),
        ..Override::default()
    };
    vec![
        (put_worker(1), Action::PutWorker, "s", Some(6), "new"),
        (
            put_worker(2),
            Action::PutWorker,
            "s",
            Some(7),
            "changed: max_jobs",
        ),
        (
            Command::DeleteWorker {
                worker: "s".into(),
                if_revision: None,
            },
            Action::DeleteWorker,
            "s",
            None,
            "",
        ),
        (
            Command::PutOverride {
                scope: scope(),
                sizes,
            },
            Action::PutOverride,
            "cap:k",
            None,
            "amount 0, note \"vendor is down\"",
        ),
        (
            Command::DeleteOverride { scope: scope() },
            Action::DeleteOverride,
            "cap:k",
            None,
            "was: amount 0, note \"vendor is down\"",
        ),
        (
            Command::Reset { scope: scope() },
            Action::Reset,
            "cap:k",
            None,
            "",
        ),
        (Command::ResetAll, Action::ResetAll, "", None, ""),
        (Command::ResetStats, Action::ResetStats, "", None, ""),
    ]
}

fn member_changes() -> Vec<Change> {
    vec![
        (
            Command::MembersChanged(MemberChange::Added {
                node: 2,
                peer: "b:1".into(),
            }),
            Action::AddMember,
            "2",
            None,
            "reached by its peers at b:1",
        ),
        (
            Command::MembersChanged(MemberChange::Removed { node: 2 }),
            Action::RemoveMember,
            "2",
            None,
            "",
        ),
        (
            Command::MembersChanged(MemberChange::HandedOver {
                from: 1,
                to: Some(3),
            }),
            Action::Transfer,
            "3",
            None,
            "node 1 led",
        ),
    ]
}

#[test]
fn each_operator_change_adds_one_record() {
    let mut log = Log::new();
    for (number, (command, action, target, revision, change)) in (1..).zip(every_change()) {
        let outcome = log.apply_as("mary@192.0.2.7", command);
        assert!(
            !matches!(outcome, Outcome::Refused(_)),
            "{action:?}: {outcome:?}"
        );
        assert_eq!(log.state.audit(None).count(), number, "{action:?}");
        let record = log.newest();
        let expected = AuditRecord {
            at: log.state.stamp().at,
            index: log.index,
            actor: "mary@192.0.2.7".into(),
            action,
            target: target.into(),
            revision,
            change: change.into(),
        };
        assert_eq!(record, expected);
    }
}

#[test]
fn no_op_commands_add_no_record() {
    let mut log = Log::new();
    log.apply(put_worker(1));
    assert_eq!(log.newest().actor, "".into(), "no actor was given");
    log.apply_as("worker", put_worker(1));
    log.apply_as(
        "mary",
        Command::DeleteEvent {
            event: "nobody".into(),
            if_revision: None,
        },
    );
    log.apply_as(
        "mary",
        Command::Submit(Box::new(JobRequest {
            id: "j".into(),
            ..JobRequest::default()
        })),
    );
    let nested = Command::By {
        actor: "mary".into(),
        command: Box::new(Command::ResetAll),
    };
    assert!(matches!(log.apply_as("john", nested), Outcome::Refused(_)));
    assert_eq!(log.state.audit(None).count(), 1);
    log.apply_as(&"é".repeat(ACTOR_BYTES_MAX), Command::ResetAll);
    assert_eq!(log.newest().actor, "é".repeat(ACTOR_BYTES_MAX / 2).into());
}

#[test]
fn oldest_records_are_evicted() {
    let mut log = Log::new();
    for _ in 0..AUDIT_RECORDS_MAX + 3 {
        log.apply(Command::ResetStats);
    }
    assert_eq!(log.state.audit(None).count(), AUDIT_RECORDS_MAX);
    let max = AUDIT_RECORDS_MAX as u64;
    let page: Vec<u64> = log.state.audit(Some(7)).map(|(number, _)| number).collect();
    assert_eq!(page, [6, 5, 4], "newest first, below the cursor");
    let newest = log.state.audit(None).next().map(|(number, _)| number);
    assert_eq!(newest, Some(max + 3));
}

#[test]
fn snapshot_holds_the_records_from_its_start() {
    let mut log = Log::new();
    for (command, ..) in every_change() {
        log.apply_as("mary", command);
    }
    let before: Vec<AuditRecord> = log.state.audit(None).map(|(_, it)| it.clone()).collect();
    log.state.begin_walk().expect("no snapshot in progress");
    log.apply_as("john", Command::ResetAll);
    let mut restore = Restore::default();
    let mut rows = 0;
    while log.state.walk(1, &mut |row: &Row<'_>| {
        restore.push(row.clone()).expect("rows in order");
        rows += 1;
    }) {}
    assert!(rows > before.len());
    let restored = restore.finish().expect("a matching digest");
    let after: Vec<AuditRecord> = restored.audit(None).map(|(_, it)| it.clone()).collect();
    assert_eq!(before, after);
}

/// The formats whose records hold values.
const VALUE_FORMATS: RangeInclusive<u32> = AUDIT_VALUES..=FORMAT_LATEST;

fn on_format(format: u32) -> Log {
    let mut log = Log::new();
    log.apply(Command::RaiseFormat { to: format });
    log
}

fn newest_values(log: &Log) -> Vec<(Field, Value, Value)> {
    let (number, _) = log.state.audit(None).next().expect("a record");
    let values = log.state.audit_values(number).expect("values").clone();
    values
        .fields
        .into_iter()
        .map(|it| (it.field, it.before, it.after))
        .collect()
}

fn edited(mut command: Command, edit: impl FnOnce(&mut Event)) -> Command {
    if let Command::PutEvent { event, .. } = &mut command {
        edit(event);
    }
    command
}

#[test]
fn values_replace_text_when_the_format_rises() {
    for format in VALUE_FORMATS {
        let mut log = Log::new();
        log.apply(put_event("a", true));
        log.apply(Command::RaiseFormat { to: format });
        assert_eq!(&*log.newest().change, "new");
        assert_eq!(log.state.audit_values(1), None);
        log.apply(put_event("b", true));
        assert_eq!(&*log.newest().change, "");
        let title = |text: &str| Value::Text(text.into());
        assert_eq!(
            newest_values(&log),
            [(Field::Title, title("a"), title("b"))]
        );
    }
}

#[test]
fn values_over_the_budget_are_omitted_and_small_ones_are_kept() {
    for format in VALUE_FORMATS {
        for (bytes, is_omitted) in [(VALUES_BYTES_MAX, false), (VALUES_BYTES_MAX + 1, true)] {
            let mut log = on_format(format);
            log.apply(put_event("a", true));
            log.apply(edited(put_event("a", false), |event| {
                event.params = Some(vec![b'1'; bytes].into());
            }));
            let values = newest_values(&log);
            assert_eq!(
                values[0],
                (Field::Enabled, Value::Bool(true), Value::Bool(false))
            );
            assert_eq!(values[1].0, Field::Params);
            assert_eq!(values[1].2 == Value::Omitted, is_omitted);
        }
    }
}

#[test]
fn a_rotated_header_is_recorded_without_its_value() {
    for format in VALUE_FORMATS {
        let mut log = on_format(format);
        for secret in ["secret-1", "secret-2"] {
            log.apply(edited(put_start_action(), |event| {
                let header = Header {
                    name: "authorization".into(),
                    value: secret.into(),
                };
                event.on_start.as_mut().expect("an action").headers = vec![header];
            }));
            let stored = format!("{:?}", newest_values(&log));
            assert!(
                stored.contains("authorization") && !stored.contains("secret"),
                "{stored}"
            );
        }
    }
}

#[test]
fn values_are_dropped_with_their_record() {
    for format in VALUE_FORMATS {
        let mut log = on_format(format);
        for _ in 0..=AUDIT_RECORDS_MAX {
            log.apply(Command::ResetStats);
        }
        assert!(log.state.audit_values(1).is_none());
        assert!(log.state.audit_values(2).is_some());
    }
}

#[test]
fn value_rows_do_not_restore_into_format_1() {
    for format in VALUE_FORMATS {
        let mut log = on_format(format);
        for (command, ..) in every_change() {
            log.apply_as("mary", command);
        }
        let (mut restore, mut mislabelled) = (Restore::default(), Restore::default());
        let mut rejected = 0;
        log.state.begin_walk().expect("no snapshot in progress");
        while log.state.walk(1, &mut |row| {
            restore.push(row.clone()).expect("rows in order");
            let mut row = row.clone();
            if let Row::Header(header, _) = &mut row {
                header.format = 1;
            }
            let is_history = matches!(row, Row::Series(..) | Row::SeriesPoint(..));
            rejected += usize::from(mislabelled.push(row).is_err() && !is_history);
        }) {}
        assert_eq!(rejected, every_change().len());
        let restored = restore.finish().expect("a matching digest");
        for (number, _) in log.state.audit(None) {
            assert_eq!(
                restored.audit_values(number),
                log.state.audit_values(number)
            );
        }
    }
}
