//! Submissions, batches, polls and limits as JSON.

use std::fmt::Debug;

use fermata_api::decode::parse;
use fermata_api::jobs::LaunchBody;
use fermata_api::limits::Limit;
use fermata_api::servers::WorkerPoll;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(crate) fn run(input: &[u8]) -> bool {
    let limit = parse::<Limit>(input).inspect(round_trip);
    let submissions = LaunchBody::decode(input).inspect(|submissions| match submissions {
        LaunchBody::One(request) => round_trip(request),
        LaunchBody::Batch(items) => items
            .iter()
            .flat_map(|item| &item.request)
            .for_each(round_trip),
    });
    let poll = parse::<WorkerPoll>(input).inspect(round_trip);
    limit.is_ok() || submissions.is_ok() || poll.is_ok()
}

fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let encoded = serde_json::to_vec(value).expect("an accepted value encodes");
    assert_eq!(parse::<T>(&encoded).as_ref(), Ok(value));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let requests = include_str!("../../api/tests/data/requests.json");
    let requests: Value = serde_json::from_str(requests).expect("the samples are JSON");
    let submissions = requests["launch"].as_array().expect("launch samples exist");
    let limits = requests["event"][1]["limits"]
        .as_array()
        .expect("limit samples exist");
    let combined = [
        json!({"jobs": submissions}),
        json!({"limits": limits}),
        json!({"cost": {"rate:k": 1200}, "tenant": "acme", "inherit_rates": false}),
        json!({"incarnation": 1, "completed": [{"job": "j", "attempt": 1, "code": 0,
            "cost": {"rate:k": 0}, "throttled": {"retry_after_s": 30, "window": "rate:k"}}]}),
    ];
    let seeds = submissions.iter().chain(limits).chain(&combined);
    seeds.map(|seed| seed.to_string().into_bytes()).collect()
}
