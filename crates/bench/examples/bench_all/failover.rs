//! Measures failover with the clusters and clients of `bench_failover`.

use crate::contenders::contender::Contender;
use crate::contenders::etcd;
use crate::contenders::fermata::Fermata;
use crate::contenders::load::Load;
use crate::frozen::{Freeze, Frozen};
use crate::sample::{Sample, Spread};

/// What happens to the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Kill,
    Freeze,
}

pub(crate) async fn measure_fermata(fault: Fault, kills: usize) -> Sample {
    let mut fermata = Fermata::start().await;
    let sample = measure(&mut fermata, fault, kills).await;
    crate::fermata::stop(&mut fermata.0).await;
    sample
}

pub(crate) async fn measure_etcd(fault: Fault, kills: usize) -> Sample {
    let mut etcd = etcd::start().await.expect("etcd is installed");
    let sample = measure(&mut etcd, fault, kills).await;
    etcd.stop().await;
    sample
}

async fn measure(cluster: &mut impl Freeze, fault: Fault, kills: usize) -> Sample {
    match fault {
        Fault::Kill => median_ms(cluster, kills).await,
        Fault::Freeze => median_ms(&mut Frozen(cluster), kills).await,
    }
}

async fn median_ms<C: Contender>(cluster: &mut C, kills: usize) -> Sample {
    let mut load = Load::on(cluster);
    let mut times_ms = Vec::new();
    for _ in 0..kills {
        times_ms.push(load.kill_leader(cluster).await.as_secs_f64() * 1e3);
    }
    eprintln!("{} failovers in ms: {times_ms:.0?}", C::NAME);
    Sample::of(&[Spread::of(times_ms).median])
}
