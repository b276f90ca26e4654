//! A worker that executes jobs with an async function. With `fermata dev` running:
//!
//! ```sh
//! cargo run -p fermata-client --example worker &
//! fermata job submit --target example --params '{"seconds": 2}' --wait end
//! ```
//!
//! Ctrl-C drains it: it finishes its running jobs and exits.

use std::error::Error;
use std::time::Duration;

use fermata_client::Client;
use fermata_client::api::servers::ServerDefinition;
use fermata_client::worker::{Ending, Run, WorkerOptions};
use serde::Deserialize;

/// A job's parameters.
#[derive(Debug, Deserialize)]
struct Work {
    seconds: u64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let url = std::env::var("FERMATA_URL").unwrap_or_else(|_| "http://127.0.0.1:7400".to_owned());
    let client = Client::connect(url.split(','))?;
    let mut definition = ServerDefinition::default();
    definition.max_jobs = Some(4);
    client.register_worker("example", &definition).await?;
    println!("working; Ctrl-C drains, a second one stops what runs");
    let worker = client.worker(WorkerOptions::new("example"));
    let handle = worker.handle();
    tokio::spawn(async move {
        // Once it is handled, Ctrl-C does not terminate the process, so handle a second one too.
        if tokio::signal::ctrl_c().await.is_ok() {
            handle.drain();
        }
        if tokio::signal::ctrl_c().await.is_ok() {
            handle.kill();
        }
    });
    worker.run(execute).await?;
    Ok(())
}

/// Executes a confirmed attempt, which no other worker runs.
async fn execute(mut run: Run) -> Ending {
    let params = run.assignment.params.as_ref();
    let work = params.map(|params| serde_json::from_str::<Work>(params.as_json()));
    let Some(Ok(work)) = work else {
        return ended(2, "the parameters are not {\"seconds\": NUMBER}");
    };
    tokio::select! {
        () = tokio::time::sleep(Duration::from_secs(work.seconds)) => ended(0, "slept well"),
        // The job was cancelled or timed out, or the lease is expiring. An executor that ignores
        // this is dropped when the lease ends.
        stop = run.stop.requested() => ended(1, &format!("stopped: {stop:?}")),
    }
}

fn ended(code: i32, description: &str) -> Ending {
    Ending {
        code,
        description: Some(description.to_owned()),
    }
}
