//! Measures failover with the clusters and clients of `bench_failover`.

#[path = "../bench_failover/contender.rs"]
pub(crate) mod contender;
#[path = "../bench_failover/etcd.rs"]
mod etcd;
#[path = "../bench_failover/fermata.rs"]
mod fermata;
#[path = "../bench_failover/load.rs"]
mod load;

use self::contender::Contender;
use self::fermata::Fermata;
use self::load::Load;
use crate::sample::{Sample, Spread};

pub(crate) async fn measure_fermata(kills: usize) -> Sample {
    let mut fermata = Fermata::start().await;
    let sample = measure(&mut fermata, kills).await;
    crate::fermata::stop(&mut fermata.0).await;
    sample
}

pub(crate) async fn measure_etcd(kills: usize) -> Sample {
    let mut etcd = etcd::start().await.expect("etcd is installed");
    let sample = measure(&mut etcd, kills).await;
    etcd.stop().await;
    sample
}

/// Returns the median in milliseconds.
async fn measure<C: Contender>(cluster: &mut C, kills: usize) -> Sample {
    let mut load = Load::on(cluster);
    let mut times_ms = Vec::new();
    for _ in 0..kills {
        times_ms.push(load.kill_leader(cluster).await.as_secs_f64() * 1e3);
    }
    eprintln!("{} failovers in ms: {times_ms:.0?}", C::NAME);
    Sample::of(&[Spread::of(times_ms).median])
}
