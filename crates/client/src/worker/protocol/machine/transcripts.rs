//! Runs the machine through the transcripts that all clients share. See their README.

use std::fs;
use std::path::Path;
use std::time::Duration;

use fermata_api::problem::ProblemDetails;
use fermata_api::servers::{AttemptRef, WorkerPoll};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Ended, Machine, Room, Settings};
use crate::error::ClientError;
use crate::response::decode;
use crate::worker::protocol::lease::Margin;
use crate::worker::protocol::ledger::{State, key_of};
use crate::worker::protocol::orders::{ExitCause, Failure, Finish, Order, Outcome, Poll, PollKind};
use crate::worker::protocol::polls::Timeouts;
use crate::worker::protocol::{NEVER, Time};
use crate::worker::shutdown::REPORT_TIME_MAX;

/// The events that only other clients have: an executor neither blocks the others nor ends the process.
impl Machine {
    fn on_abandoned(&mut self, time: Time, key: &AttemptRef) {
        self.on_drain(time, None);
        self.end_run(key);
        self.ledger.abandoned.push(key.clone());
        self.ledger.move_to(key, State::Ended);
        self.forget(key);
    }

    fn last_poll(&mut self, time: Time) {
        self.interrupt_uploads();
        self.ledger.release_withheld(NEVER);
        self.polls.status = self.status();
        let (results, mut body) = (self.ledger.list(State::Ended), WorkerPoll::default());
        body.completed = self.ledger.take_completions(&results, 0);
        let poll = self
            .polls
            .build(time, PollKind::Report, results, body, &self.ledger);
        self.orders.push(poll);
    }
}

fn millis(value: &Value, default: Duration) -> Duration {
    value.as_u64().map_or(default, Duration::from_millis)
}

fn width(value: &Value) -> usize {
    value.as_u64().map_or(usize::MAX, |it| it as usize)
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn parse<T: DeserializeOwned>(value: &Value) -> T {
    decode(value.to_string().as_bytes()).unwrap()
}

fn key(id: &Value) -> AttemptRef {
    let (job, attempt) = id.as_str().unwrap().split_once(':').unwrap();
    key_of(job, attempt.parse().unwrap())
}

fn kind(name: &Value) -> PollKind {
    match name.as_str().unwrap() {
        "long_poll" => PollKind::LongPoll,
        "report" => PollKind::Report,
        name => panic!("unknown kind of poll: {name}"),
    }
}

fn merged(mut base: Value, fields: &Value) -> Value {
    let fields = fields.as_object().cloned().unwrap_or_default();
    base.as_object_mut().unwrap().extend(fields);
    base
}

fn machine_of(settings: &Value) -> Machine {
    let settings = merged(json!({"events": ["e"], "requeue": true}), settings);
    Machine::new(Settings {
        events: parse(&settings["events"]),
        grace: millis(&settings["grace_ms"], Duration::from_secs(10)),
        drain_timeout: millis(&settings["drain_timeout_ms"], NEVER),
        requeue: settings["requeue"] == true,
        linger: millis(&settings["linger_ms"], Duration::ZERO),
        can_kill: settings["can_kill"] == true,
        stop_margin: Margin {
            max: NEVER,
            divisor: 6,
        },
        exit_margin: Margin {
            max: Duration::from_secs(1),
            divisor: 24,
        },
        timeouts: Timeouts {
            response: Duration::from_secs(3),
            commit: Duration::from_secs(10),
        },
    })
}

fn response_of(time: Time, event: &Value) -> Value {
    let defaults = json!({"lease_ms": 60_000, "server_timeout_ms": 30_000});
    let mut response = merged(defaults, event);
    // Each offer has a new log position, so that only the shared rules can recognize a duplicate.
    let offer = json!({"event": "e", "pool": "p", "priority": 0, "start_at_us": 0,
        "start_at": "2026-03-02T12:00:00.000Z",
        "start_index": {"index": time.as_nanos() as u64, "ordinal": 0}});
    for (name, list) in response.as_object_mut().unwrap() {
        for item in list.as_array_mut().into_iter().flatten() {
            let id = item.as_object_mut().unwrap().remove("id").unwrap();
            *item = merged(json!(key(&id)), item);
            if name == "launches" {
                *item = merged(offer.clone(), item);
            }
        }
    }
    response
}

fn rejection_of(event: &Value) -> ClientError {
    let (status, detail) = (parse(&event["status"]), String::new());
    match status {
        _ if event["code"] == "unexpected_response" => ClientError::Unexpected {
            url: String::new(),
            status,
            detail,
        },
        401 => ClientError::Unauthenticated { detail },
        403 => ClientError::Forbidden { detail },
        _ => ProblemDetails::new(parse(&event["code"]), detail).into(),
    }
}

fn feed(machine: &mut Machine, time: Time, event: &Value) {
    let field = |name| event.get(name);
    if let Some(poll) = field("response") {
        let response = response_of(time, event);
        machine.on_response(time, kind(poll), parse(&response), parse(&response));
    } else if let Some(poll) = field("failed") {
        machine.on_failed(time, kind(poll), &"");
    } else if let Some(poll) = field("rejected") {
        machine.on_rejected(time, kind(poll), &rejection_of(event));
    } else if let Some(poll) = field("registered") {
        machine.on_registered(time, kind(poll));
    } else if field("fatal").is_some() {
        machine.on_fatal(time, &"");
    } else if let Some(drain) = field("drain") {
        machine.on_drain(time, drain.get("failure").map(|_| Failure::Handlers));
    } else if field("shut_down").is_some() {
        machine.on_shut_down(time);
    } else if let Some(stop) = field("stop") {
        let grace = millis(&stop["grace_ms"], machine.settings.grace);
        let report = millis(&stop["report_ms"], REPORT_TIME_MAX);
        machine.on_stop_within(time, &"", grace, report);
    } else if let Some(room) = field("room") {
        machine.room = Room {
            offers: width(&room["offers"]),
            next_jobs: width(&room["next_jobs"]),
            is_busy: room["is_busy"] == true,
            is_probing: room["is_probing"] == true,
            blocked: millis(&room["blocked_ms"], Duration::ZERO),
        };
    } else if let Some(count) = field("admit") {
        machine.ledger.admit(width(count));
    } else if field("progress").is_some() {
        machine.on_progress();
    } else if let Some(id) = field("declined") {
        machine.on_declined(&key(id));
    } else if let Some(id) = field("ended") {
        let ended = Ended {
            completion: parse(&merged(json!(key(id)), &event["result"])),
            result_bytes: field("bytes").map_or(0, width),
            is_interrupted: event["is_interrupted"] == true,
            is_permanent: event["is_permanent"] == true,
            suspects_child: event["suspects_child"] == true,
            is_uncalled: event["is_uncalled"] == true,
        };
        machine.on_ended(time, &key(id), ended);
    } else if let Some(id) = field("abandoned") {
        machine.on_abandoned(time, &key(id));
    } else if let Some(id) = field("uploaded") {
        machine.on_uploaded(&key(id), field("error").is_some());
    } else if field("last_poll").is_some() {
        machine.last_poll(time);
    } else {
        panic!("unknown event: {event}");
    }
}

fn id(key: &AttemptRef) -> String {
    format!("{}:{}", key.job, key.attempt)
}

fn ids(keys: &[AttemptRef]) -> Vec<String> {
    keys.iter().map(id).collect()
}

fn sorted_ids(keys: &[AttemptRef]) -> Vec<String> {
    let mut ids = ids(keys);
    ids.sort();
    ids
}

/// A variant's name in snake case.
fn name(variant: impl std::fmt::Debug) -> String {
    let mut name = String::new();
    for letter in format!("{variant:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

fn without_defaults(mut fields: Value) -> Value {
    let defaults = [json!(null), json!(false), json!(0), json!([])];
    let object = fields.as_object_mut().unwrap();
    object.retain(|_, value| !defaults.contains(value));
    fields
}

fn shown_items(list: &Value) -> Vec<Value> {
    let shown = |mut item: Value| {
        let fields = item.as_object_mut().unwrap();
        let [job, attempt] = ["job", "attempt"].map(|name| fields.remove(name).unwrap());
        fields.remove("text");
        if let Some(text) = fields.get_mut("value_error") {
            *text = json!(true);
        }
        item["id"] = json!(format!("{}:{attempt}", job.as_str().unwrap()));
        item
    };
    items(list).iter().cloned().map(shown).collect()
}

fn shown_poll(poll: &Poll, with_timeout: bool) -> Value {
    let body = &poll.body;
    let mut shown = without_defaults(json!({
        "poll": name(poll.kind),
        "number": body.number,
        "wait_ms": body.wait_ms,
        "holds": sorted_ids(&body.holds),
        "started": ids(&body.started),
        "completed": shown_items(&json!(body.completed)),
        "no_retry": ids(&body.no_retry),
        "returned": ids(&body.returned),
        "run_ahead": body.run_ahead,
        "output": shown_items(&json!(body.output)),
        "progress": poll.must_list_progress,
        "draining": body.draining,
        "busy": body.busy,
        "timeout_ms": with_timeout.then_some(poll.timeout.as_millis() as u64),
    }));
    if !body.requeue {
        shown["requeue"] = json!(false);
    }
    shown
}

fn shown_finish(finish: &Finish) -> Value {
    if finish.outcome == Outcome::Rejected {
        return json!({"finish": "rejected"});
    }
    without_defaults(json!({
        "finish": name(finish.outcome),
        "holds": finish.holds.as_deref().map(sorted_ids),
        "omits_holds": finish.holds.is_none(),
        "has_failed": finish.failure.is_some(),
        "not_requeued": finish.not_requeued,
        "unreported": finish.unreported,
    }))
}

fn shown(order: &Order, with_timeouts: bool) -> Value {
    match order {
        Order::Poll(poll) => shown_poll(poll, with_timeouts),
        Order::Register(kind) => json!({"register": name(kind)}),
        Order::Start { offer, traceparent } => without_defaults(
            json!({"start": id(&key_of(&offer.job, offer.attempt)), "traceparent": traceparent}),
        ),
        Order::Stop(key, reason) => json!({"stop": id(key), "reason": name(reason)}),
        Order::Kill(key) => json!({"kill": id(key)}),
        Order::DeclineResult { key, is_stored } => {
            json!({"decline_result": id(key), "is_stored": is_stored})
        }
        Order::Upload(key) => json!({"upload": id(key)}),
        Order::FailUpload(key, code) => json!({"fail_upload": id(key), "code": code}),
        Order::Forget(key) => json!({"forget": id(key)}),
        Order::Warn(topic, _) => json!({"warn": name(topic)}),
        Order::Exit(ExitCause::Lease, _) => json!({"exit": "lease"}),
        Order::Exit(ExitCause::Overdue, keys) => json!({"exit": "overdue", "ids": ids(keys)}),
        Order::Finish(finish) => shown_finish(finish),
    }
}

/// Returns the first difference.
fn play(transcript: &Value) -> Result<(), String> {
    let mut machine = machine_of(&transcript["settings"]);
    let with_timeouts = transcript["shows_timeouts"] == true;
    for (number, step) in items(&transcript["steps"]).iter().enumerate() {
        let (at, events) = (millis(&step["at"], NEVER), items(&step["events"]));
        // The nanoseconds make a deadline due despite rounding.
        let time = at + Duration::from_nanos(number as u64);
        let is_awake = machine.wake_at.abs_diff(at) < Duration::from_micros(500);
        if number > 0 && events.is_empty() && !is_awake {
            return Err(format!("at {at:?}: wakes at {:?}", machine.wake_at));
        }
        for event in events {
            feed(&mut machine, time, event);
        }
        if events.iter().all(|event| event.get("last_poll").is_none()) {
            machine.tick(time, 1.0);
        }
        let orders = machine.orders.drain(..);
        let given = Vec::from_iter(orders.map(|order| shown(&order, with_timeouts)));
        if given != items(&step["orders"]) {
            let (given, expected) = (json!(given), &step["orders"]);
            return Err(format!("at {at:?}: {given}, expected {expected}"));
        }
    }
    Ok(())
}

#[test]
fn machine_follows_every_transcript() {
    let directory =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../clients/tests/transcripts/worker");
    let (mut played, mut failures) = (0, Vec::new());
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "json") {
            let transcript = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
            let failure = play(&transcript).err();
            failures.extend(failure.map(|it| format!("{:?} {it}", path.file_stem().unwrap())));
            played += 1;
        }
    }
    assert!(played > 0, "no transcript was found");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
