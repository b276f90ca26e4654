//! A job's log names the limit that aborted it, with the number that was then in force.

use crate::harness::{Cluster, words};

/// Submits until a job is aborted, and returns the lines of its log that name a limit.
fn first_limit(cluster: &Cluster, name: &str, flags: &str) -> Vec<String> {
    let mut ids = (0..5).map(|number| format!("{name}-{number}"));
    let aborted = ids.find(|id| {
        let line = format!("job submit --executor caller --id {id} {flags}");
        cluster.run_line(&line).code != Some(0)
    });
    limit_lines(cluster, &aborted.expect("an aborted job"))
}

fn limit_lines(cluster: &Cluster, id: &str) -> Vec<String> {
    let lines = cluster.job_log(id).into_iter();
    Vec::from_iter(lines.filter(|line| line.contains("limit")))
}

#[test]
fn inline_limits_are_named() {
    let cluster = Cluster::start();
    cluster.apply_yaml(
        "
events:
  - {id: rate, limits: [{type: rate, key: mail, count: 500, per_seconds: 3600, style: sliding}]}
  - {id: slot, limits: [{type: job, amount: 2, cap_key: crm}]}
  - {id: queue, limits: [{type: job, amount: 1}, {type: queue, amount: 2}]}
  - {id: paused, limits: [{type: job, amount: 7}]}",
    );
    cluster.json(&words("override set rate:mail --count 1"));
    cluster.json(&words("override set event:paused --max 0"));
    let overridden = "limit reached: rate:mail allows 1 start per 3600 s (overridden)";
    for (event, line) in [
        ("rate", overridden),
        ("slot", "limit reached: cap:crm allows 2 jobs at once"),
        ("queue", "limit reached: event:queue allows 2 queued jobs"),
        (
            "paused",
            "limit reached: event:paused allows 0 jobs at once (overridden)",
        ),
    ] {
        assert_eq!(first_limit(&cluster, event, event), [line]);
    }
    cluster.json(&words("override clear rate:mail"));
    assert_eq!(limit_lines(&cluster, "rate-1"), [overridden]);
}

#[test]
fn limits_of_quotas_and_tenants_are_named() {
    let cluster = Cluster::start();
    for (name, limits, line) in [
        ("a", "--max 1", "cap:a allows 1 job at once"),
        (
            "b",
            "--tenant-max 2",
            "cap:b allows this tenant 2 jobs at once",
        ),
        (
            "c",
            "--rate tokens=100/month",
            "cap:c allows 100 tokens per month",
        ),
        (
            "d",
            "--tenant-rate tokens=90/month",
            "acme allows 90 tokens per month",
        ),
    ] {
        cluster.json(&words(&format!("quota set {name} {limits}")));
        let cost = if limits.contains("tokens") {
            " --cost tokens=60"
        } else {
            ""
        };
        let flags = format!("--quota {name} --tenant acme --queue-timeout 0{cost}");
        let found = first_limit(&cluster, name, &flags);
        assert!(
            matches!(&found[..], [found] if found.ends_with(line)),
            "{found:?}"
        );
    }
}

#[test]
fn queue_timeout_names_the_backoff() {
    let cluster = Cluster::start();
    cluster.json(&words("quota set q --max 5"));
    cluster.json(&words("backoff set q --for 1h"));
    cluster.json(&words(
        "job submit --id j --quota q --executor caller --queue-timeout 1",
    ));
    cluster.wait_for_state("j", "aborted");
    assert!(
        cluster
            .job_log("j")
            .contains(&"limit reached: cap:q is backing off".to_owned())
    );
}
