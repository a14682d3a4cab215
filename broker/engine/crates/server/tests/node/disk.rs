//! Hung disk reads block only the requests that need them.

use std::sync::Arc;

use headrace_cluster::Node;
use headrace_env::sim::SimDisk;
use headrace_env::Env;
use headrace_wire::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use headrace_wire::messages::{DescribeLogDirsRequest, FetchRequest, ListOffsetsRequest};
use headrace_wire::Str;

use crate::harness::{
    batch_at, fetch_request, fetched, values, Client, Machine, TestBroker, TAIL_CACHE_BYTES,
    TIMEOUT,
};

const TOPIC: &str = "history";
const OLD_MS: i64 = 1_700_000_000_000;

/// Hangs disk reads until released or until the test times out.
struct HungReads {
    disk: SimDisk,
    release: std::sync::mpsc::Sender<()>,
    end: std::thread::JoinHandle<bool>,
}

impl HungReads {
    fn new(disk: &SimDisk) -> HungReads {
        disk.hang_reads(true);
        let (release, released) = std::sync::mpsc::channel();
        let watched = disk.clone();
        // Use a thread, because the runtime may be blocked.
        let end = std::thread::spawn(move || {
            let in_time = released.recv_timeout(TIMEOUT).is_ok();
            watched.hang_reads(false);
            in_time
        });
        HungReads { disk: disk.clone(), release, end }
    }

    /// Releases the reads. Returns false if the timeout already did.
    fn end(self) -> bool {
        let _ = self.release.send(());
        let in_time = self.end.join().expect("no panic");
        self.disk.hang_reads(false);
        in_time
    }
}

fn offsets_at(timestamp: i64) -> ListOffsetsRequest {
    let partition =
        ListOffsetsPartition { current_leader_epoch: -1, timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: Str::from(TOPIC), partitions: vec![partition] };
    ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() }
}

async fn leader<'w>(brokers: &'w [&'w TestBroker; 2]) -> &'w TestBroker {
    let leads = |node: &Node| {
        let image = node.image();
        let group = image.partition(TOPIC, 0)?.group;
        Some(node.partition(group)?.offsets().is_leader)
    };
    loop {
        if let Some(leader) = brokers.iter().find(|broker| leads(&broker.node) == Some(true)) {
            return leader;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}

/// Runs on real threads. With a single worker thread, any blocking call would stall every client.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn hung_reads_do_not_block_appends_or_heartbeats() {
    let disk = SimDisk::new();
    let env = Env { disk: Arc::new(disk.clone()), ..headrace_env::real() };
    let machines = ["/first", "/second"].map(|dir| Machine::real(env.clone(), dir));
    let (first, second) = TestBroker::start_pair_on(machines).await;
    let configs = [("retention.ms", "-1"), ("message.timestamp.before.max.ms", "9000000000000")];
    first.client().await.create_replicated(TOPIC, 1, 2, &configs).await;
    let brokers = [&first, &second];
    let broker = leader(&brokers).await;
    let mut producer = broker.client().await;
    let long = "x".repeat(TAIL_CACHE_BYTES / 4);
    for n in 0..8 {
        let sent = producer.produce(TOPIC, 0, batch_at(OLD_MS + n, &[&long])).await;
        assert_eq!((sent.error_code, sent.base_offset), (0, n));
    }

    let hung = HungReads::new(&disk);
    // Exceed the concurrent read limit.
    let mut fetching: Vec<Client> = Vec::new();
    for _ in 0..12 {
        let mut client = broker.client().await;
        client.send(11, &fetch_request(TOPIC, 0, 0)).await;
        fetching.push(client);
    }
    let mut admins = (broker.client().await, broker.client().await, broker.client().await);
    admins.0.send(7, &offsets_at(OLD_MS + 1)).await;
    admins.1.send(7, &offsets_at(-3)).await;
    admins.2.send(4, &DescribeLogDirsRequest::default()).await;

    // Each iteration needs replication, heartbeats from both nodes and the tail cache.
    for n in 8..40 {
        let sent = producer.produce(TOPIC, 0, batch_at(OLD_MS + n, &["new"])).await;
        assert_eq!((sent.error_code, sent.base_offset), (0, n));
        assert_eq!(values(&producer.fetch(TOPIC, n).await), [(n, "new".to_owned())]);
    }
    assert!(first.node.is_ready() && second.node.is_ready());
    assert!(hung.end(), "no progress was made while disk reads hung");

    for mut client in fetching {
        let (_, response) = client.receive::<FetchRequest>(11).await;
        assert_eq!(values(&fetched(response))[0], (0, long.clone()));
    }
    let listed = admins.0.receive::<ListOffsetsRequest>(7).await.1;
    assert_eq!(listed.topics[0].partitions[0].offset, 1);
    let listed = admins.1.receive::<ListOffsetsRequest>(7).await.1;
    assert!(listed.topics[0].partitions[0].offset >= 7);
    assert_eq!(admins.2.receive::<DescribeLogDirsRequest>(4).await.1.results.len(), 1);
    first.stop().await;
    second.stop().await;
}
