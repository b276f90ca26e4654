//! Runs the commands of `docs/keys.md`.

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Node, fermata};
use crate::shell::{Shell, blocks};

const PAGE: &str = include_str!("../../../../docs/keys.md");
const ADMIN: &str = "bootstrap-key-of-the-shared-cluster";

#[tokio::test]
async fn documented_commands_isolate_two_teams() {
    let directory = TempDir::new().unwrap();
    let mut command = fermata();
    command.env("FERMATA_BOOTSTRAP_KEY", ADMIN);
    let node = Node::start_from(command, directory.path(), 1, &["--bootstrap"]);
    std::fs::write(directory.path().join("operator.key"), ADMIN).unwrap();
    let recipe = blocks(PAGE).into_iter();
    let script = Vec::from_iter(recipe.map(|(_, script)| script)).join("\n");
    // The shell stays, so that dropping it kills the worker.
    let script = format!(
        "unset FERMATA_OUTPUT\n{{\n{script}\n}} > recipe.log\n\
         for key in search billing billing-wall; do\n\
         fermata job list --api-key-file $key.key --output json\ndone\nwait"
    );
    let mut shell = Shell::spawn(&script, directory.path(), Some(&node.url));
    for team in ["search", "billing", "billing"] {
        let page = shell.read_json().await;
        let jobs: &Vec<Value> = page["items"].as_array().unwrap();
        assert_eq!(jobs.len(), 1, "{page}");
        assert_eq!(jobs[0]["tenant"], team);
        assert_eq!(jobs[0]["code"], 0);
    }
}
