//! A consumer that keeps moving between linked clusters, and must always find its last commit.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::Arc;

use headrace_sim_runtime::network::Host;
use headrace_sim_runtime::system::{between, one_in, sleep_between};

use super::offsets::{fetch, Member};
use super::{transactional, Client, TopicPartition};

const GROUP: &str = "moving";

/// What an operator sees of the first partition of the events topic.
#[derive(Default)]
pub struct LinkView {
    is_mirroring: AtomicBool,
    common_end: AtomicI64,
}

impl LinkView {
    /// Takes the mirror's end offset, or `None` if the source does not own the topic.
    pub fn update(&self, mirrored: Option<i64>) {
        self.is_mirroring.store(mirrored.is_some(), Ordering::Relaxed);
        self.common_end.fetch_max(mirrored.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Moves to the target at any time, and back only while the source owns the topic.
pub async fn run(mut client: Client, [source, target]: [Range<Host>; 2], view: Arc<LinkView>) {
    let (member, partition) = (Member::none(GROUP), TopicPartition::events(0));
    loop {
        sleep_between(0, 600).await;
        let is_last_round = client.recorder.faults_ended();
        // Resets rewind a group, so the later commit need not be the larger.
        let offset = between(0, view.common_end.load(Ordering::Relaxed) as u64) as i64;
        let has_fetched = fetch(&mut client, &member).await.is_some();
        let has_committed = match one_in(4) {
            true => transactional::commit_only(&mut client, GROUP, (partition, offset)).await,
            false => member.commit(&mut client, partition, offset).await,
        };
        if has_fetched && has_committed && is_last_round {
            return;
        }
        if has_committed && one_in(3) {
            let may_return = view.is_mirroring.load(Ordering::Relaxed) && one_in(2);
            let hosts = if may_return { &source } else { &target };
            client.nodes = hosts.start.into()..hosts.end.into();
            client.backoff().await;
        }
    }
}

/// Runs on the target after the last switch.
pub async fn audit(mut client: Client) {
    while fetch(&mut client, &Member::none(GROUP)).await.is_none() {
        client.backoff().await;
    }
    while !transactional::commit_only(&mut client, GROUP, (TopicPartition::events(0), 0)).await {}
}
