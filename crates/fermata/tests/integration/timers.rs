//! Profiles and timer overrides of `fermata serve`.

use crate::harness::run;

const CHECK: [&str; 6] = ["serve", "--check", "--data", "d", "--id", "1"];

#[test]
fn only_overridden_timers_are_printed() {
    let outcome = run(&[&CHECK[..], &["--profile", "wan", "--heartbeat-ms", "500"]].concat());
    let settings: toml::Table = toml::from_str(&outcome.stdout).expect("TOML");
    assert_eq!(settings["profile"].as_str(), Some("wan"));
    assert_eq!(settings["heartbeat_ms"].as_integer(), Some(500));
    assert!(!settings.contains_key("election_timeout_ms"));
}

#[test]
fn invalid_timers_name_the_flag_and_its_range() {
    for (args, flag, range) in [
        (["--heartbeat-ms", "0"], "--heartbeat-ms", "10 to 1000"),
        (
            ["--heartbeat-ms", "200"],
            "--election-timeout-ms",
            "800 to 10000 with a heartbeat of 200 ms",
        ),
        (
            ["--connect-timeout-ms", "99"],
            "--connect-timeout-ms",
            "100 to 30000",
        ),
    ] {
        for expected in [flag, range] {
            run(&[&CHECK[..], &args].concat()).assert_exit(2, expected);
        }
    }
}
