//! Measures throughput with clients that send requests back to back.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::client::{Client, Tally, WARM_UP, run_for};
use crate::sample::Sample;

pub(crate) async fn run(clients: Vec<impl Client>, duration: Duration) -> Sample {
    let (mut tasks, tally) = spawn(clients);
    run_for(&mut tasks, WARM_UP).await;
    let (before, began) = (tally.accepted(), Instant::now());
    run_for(&mut tasks, duration).await;
    let per_second = (tally.accepted() - before) as f64 / began.elapsed().as_secs_f64();
    tasks.shutdown().await;
    tally.sample(&[per_second])
}

/// Starts the clients. They run until the set is dropped.
pub(crate) fn spawn(clients: Vec<impl Client>) -> (JoinSet<()>, Rc<Tally>) {
    let tally = Rc::new(Tally::default());
    let mut tasks = JoinSet::new();
    for mut client in clients {
        let tally = Rc::clone(&tally);
        tasks.spawn_local(async move { while tally.send(&mut client).await.is_some() {} });
    }
    (tasks, tally)
}
