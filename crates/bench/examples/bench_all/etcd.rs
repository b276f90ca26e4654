//! Starts etcd and puts new keys over gRPC.

use std::io;

use fermata_bench::{Etcd, EtcdClient};

use crate::client::{Client, Outcome};
use crate::contenders::contender::PAYLOAD_BYTES;
use crate::load::Load;
use crate::sample::Sample;

struct Writer {
    client: EtcdClient,
    next_key: u128,
    /// The number of writers. Their keys interleave, and so ascend like job ids.
    step: u128,
}

impl Client for Writer {
    async fn send(&mut self) -> io::Result<Outcome> {
        let key = self.next_key.to_be_bytes();
        self.next_key += self.step;
        let status = self.client.put(&key, &[b'x'; PAYLOAD_BYTES]).await;
        let rejection = status.map_err(io::Error::other)?.err();
        Ok(Outcome {
            accepted: u64::from(rejection.is_none()),
            rejection,
        })
    }
}

pub(crate) async fn measure(clients: usize, load: Load) -> Sample {
    let etcd = Etcd::start(&[]).await.expect("etcd is installed");
    let leader = etcd.wait_until_caught_up().await;
    let term = etcd.term(leader).await;
    let client = EtcdClient::connect(etcd.addresses()[leader - 1]).await;
    let client = client.expect("etcd listens");
    let writers = (0..clients).map(|index| Writer {
        client: client.clone(),
        next_key: index as u128,
        step: clients as u128,
    });
    let mut sample = load.run(writers.collect()).await;
    sample.note_election(term, etcd.term(leader).await);
    etcd.stop().await;
    sample
}
