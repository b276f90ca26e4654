//! Precedence and validation of node settings.

use crate::harness::{Node, capture, fermata, run};

/// The settings that `--check` prints.
fn check(args: &[&str], env: &[(&str, &str)]) -> toml::Table {
    let mut command = fermata();
    command.args(["serve", "--check"]).args(args);
    let outcome = capture(command.envs(env.iter().copied()));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    toml::from_str(&outcome.stdout).expect("TOML")
}

fn file(text: &str) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("fermata.toml");
    std::fs::write(&path, text).expect("a file");
    let path = path.display().to_string();
    (directory, path)
}

#[test]
fn precedence_is_flags_environment_file_defaults() {
    let (_directory, path) =
        file("id = 3\ndata = \"f\"\nlisten = \"127.0.0.1:3\"\ntime_zone = \"UTC\"");
    let in_file = check(&["--config", &path], &[]);
    assert_eq!(in_file["listen"].as_str(), Some("127.0.0.1:3"));
    assert_eq!(in_file["peer_listen"].as_str(), Some("127.0.0.1:7401"));
    assert_eq!(in_file["advertise"].as_str(), Some("http://127.0.0.1:3"));
    assert_eq!(in_file["profile"].as_str(), Some("fast"));
    assert_eq!(in_file["log_format"].as_str(), Some("text"));

    let variables = [
        ("FERMATA_LISTEN", "127.0.0.1:2"),
        ("FERMATA_PEER_LISTEN", "127.0.0.1:22"),
        ("FERMATA_LOG_FORMAT", "json"),
        ("FERMATA_LOG", "debug"),
        ("FERMATA_CONFIG", &path),
    ];
    let variable = check(&[], &variables);
    assert_eq!(variable["listen"].as_str(), Some("127.0.0.1:2"));
    assert_eq!(variable["peer_listen"].as_str(), Some("127.0.0.1:22"));
    assert_eq!(variable["log_format"].as_str(), Some("json"));
    assert_eq!(variable["log"].as_str(), Some("debug"));
    assert_eq!(variable["id"].as_integer(), Some(3));

    let flag = check(&["--listen", "127.0.0.1:1", "--log", "warn"], &variables);
    assert_eq!(flag["listen"].as_str(), Some("127.0.0.1:1"));
    assert_eq!(flag["peer_listen"].as_str(), Some("127.0.0.1:22"));
    assert_eq!(flag["log"].as_str(), Some("warn"));
}

#[test]
fn join_flag_overrides_bootstrap_in_the_file() {
    let (_directory, path) = file("id = 1\ndata = \"f\"\nbootstrap = true\ntime_zone = \"UTC\"");
    let joined = check(&["--config", &path, "--join", "a:1,b:2"], &[]);
    assert_eq!(joined["bootstrap"].as_bool(), Some(false));
    assert_eq!(joined["join"].as_array().map(Vec::len), Some(2));
    let bootstrapped = check(&["--config", &path], &[("FERMATA_INSECURE", "yes")]);
    assert_eq!(bootstrapped["bootstrap"].as_bool(), Some(true));
    assert_eq!(bootstrapped["insecure"].as_bool(), Some(true));
}

#[test]
fn check_output_round_trips_as_a_config_file() {
    let args = [
        "--id",
        "7",
        "--data",
        "d",
        "--join",
        "a:1,b:2",
        "--time-zone",
        "Europe/Berlin",
        "--listen",
        "10.1.1.1:7400",
        "--peer-listen",
        "10.1.1.1:7401",
        "--insecure",
        "--ready-file",
        "r",
    ];
    let printed = check(&args, &[]);
    assert_eq!(printed["profile"].as_str(), Some("standard"));
    let (_directory, path) = file(&printed.to_string());
    assert_eq!(check(&["--config", &path], &[]), printed);
}

#[test]
fn invalid_settings_are_rejected_by_name() {
    let base = ["serve", "--check", "--data", "d", "--id"];
    let refused: &[(&[&str], &str)] = &[
        (&["0"], "--id"),
        (&["x"], "--id"),
        (
            &["1", "--listen", "0.0.0.0:7400", "--advertise", "http://h:1"],
            "--insecure",
        ),
        (&["1", "--peer-listen", "10.0.0.1:7401"], "--insecure"),
        (
            &["1", "--listen", "0.0.0.0:7400", "--insecure"],
            "--advertise",
        ),
        (&["1", "--listen", "localhost:7400"], "--listen"),
        (&["1", "--advertise", "http://h:1/a"], "without a path"),
        (&["1", "--advertise", "ftp://h:1"], "http://HOST:PORT"),
        (&["1", "--time-zone", "Mars/Phobos"], "Mars/Phobos"),
        (&["1", "--profile", "slow"], "fast, standard"),
        (&["1", "--bootstrap", "--join", "a:1"], "--bootstrap"),
    ];
    for (args, names) in refused {
        run(&[&base, *args].concat()).assert_exit(2, names);
    }
    run(&["serve", "--check"]).assert_exit(2, "--data is required");
    run(&["serve", "--check", "--id", "1"]).assert_exit(2, "--data is required");
    run(&["serve", "--config", "/nowhere.toml"]).assert_exit(2, "/nowhere.toml");
    let place = "x".repeat(70_000);
    run(&["job", "list", "--after", &place]).assert_exit(2, "at most 61440 are allowed");
    let files = [
        ("idd = 1", "idd"),
        ("id = \"x\"", "line 1"),
        (
            "id = 1\ndata = \"d\"\nbootstrap = true\njoin = [\"a:1\"]",
            "--join",
        ),
        (
            "id = 1\ndata = \"d\"\nlisten = \"0.0.0.0:1\"\nadvertise = \"http://h:1\"",
            "--insecure",
        ),
    ];
    for (text, names) in files {
        let (_directory, path) = file(text);
        run(&["serve", "--check", "--config", &path]).assert_exit(2, names);
    }
}

#[test]
fn the_time_zone_comes_from_the_flag_then_tz() {
    for (flags, tz, expected) in [
        (&[][..], "Asia/Tokyo", "Asia/Tokyo"),
        (&[], "", "UTC"),
        (&[], "JST-9", ":JST-9"),
        (&["--time-zone", ":JST-9"], "junk", ":JST-9"),
        (&["--time-zone", "UTC"], "Asia/Tokyo", "UTC"),
    ] {
        let args = [&["--id", "1", "--data", "d"], flags].concat();
        let settings = check(&args, &[("TZ", tz)]);
        assert_eq!(settings["time_zone"].as_str(), Some(expected));
    }
}

#[test]
fn an_unusable_tz_is_reported_and_the_node_starts() {
    const WARNING: &str = "ignoring TZ=\"Asia/Tokio\"";
    let args = ["serve", "--check", "--id", "1", "--data", "d"];
    let checked = capture(fermata().args(args).env("TZ", "Asia/Tokio")).assert_exit(0, WARNING);
    assert_eq!(
        checked.stdout,
        capture(fermata().args(args).env_remove("TZ")).stdout
    );

    let directory = tempfile::tempdir().expect("a directory");
    let mut command = fermata();
    command.env("TZ", "Asia/Tokio");
    let node = Node::start_from(command, directory.path(), 1, &["--bootstrap"]);
    node.process.wait_for_log(WARNING);
}
