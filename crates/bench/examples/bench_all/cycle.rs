//! Measures whole job cycles on fermata: launch, hand-out, confirmation and completion.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fermata_api::servers::ServerBody;
use fermata_client::worker::{Ending, WorkerOptions};
use fermata_e2e::binary;
use tokio::sync::Semaphore;

use crate::client::{Client, Outcome, WARM_UP, run_for};
use crate::closed_loop;
use crate::fermata::{CONCURRENCY, Fermata, Launcher, Launches, Pools, SERVER};
use crate::sample::Sample;

/// Launched jobs that have not reached the handler. Without a bound, the producers would take the
/// CPU from the worker.
pub(crate) const BACKLOG_MAX: usize = 2_000;

struct Producer {
    launcher: Launcher,
    room: Arc<Semaphore>,
}

impl Client for Producer {
    async fn send(&mut self) -> io::Result<Outcome> {
        let permit = self.room.acquire().await.map_err(io::Error::other)?;
        let outcome = self.launcher.send().await?;
        if outcome.accepted > 0 {
            // The handler returns it.
            permit.forget();
        }
        Ok(outcome)
    }
}

pub(crate) async fn measure(duration: Duration) -> Sample {
    let launches = Launches {
        pools: Pools::Served,
        ..Launches::SINGLE
    };
    let fermata = Fermata::start(&binary(), launches.pools).await;
    let client = fermata.cluster.client();
    let server = ServerBody {
        max_jobs: Some(CONCURRENCY),
        ..ServerBody::default()
    };
    client
        .register_server(SERVER, &server)
        .await
        .expect("a valid server");

    let room = Arc::new(Semaphore::new(BACKLOG_MAX));
    let launchers = launches.connect(fermata.leader_address().await).await;
    let producers = launchers.into_iter().map(|launcher| Producer {
        launcher,
        room: Arc::clone(&room),
    });
    let (mut tasks, tally) = closed_loop::spawn(producers.collect());
    let worker = client.worker(WorkerOptions::new(SERVER));
    tasks.spawn_local(async move {
        let handler = move |_| {
            room.add_permits(1);
            std::future::ready(Ending::default())
        };
        worker.run(handler).await.expect("the worker keeps running");
    });

    // The cluster's counter includes only committed completions.
    let completed = async || {
        (
            client.stats().await.expect("statistics").succeeded,
            Instant::now(),
        )
    };
    run_for(&mut tasks, WARM_UP).await;
    let (before, began) = completed().await;
    run_for(&mut tasks, duration).await;
    let (after, ended) = completed().await;
    tasks.shutdown().await;
    let per_second = (after - before) as f64 / (ended - began).as_secs_f64();
    fermata.finish(tally.sample(&[per_second])).await
}
