//! Write caching on whole nodes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headrace_cluster::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use headrace_cluster::ControllerCommand;
use headrace_env::sim::SimRandom;
use headrace_env::{Env, Threads};
use headrace_sim_runtime::scenario::{disk, env, simulate};

use crate::harness::{batch, Cluster};

/// In simulated time, a faster acknowledgment can only come from the page cache.
const SYNC: Duration = Duration::from_millis(100);

#[test]
fn a_power_loss_is_reported_from_the_first_cached_record_of_an_altered_topic() {
    simulate(async {
        let mut cluster = Cluster::new(1, false);
        cluster.start_in(0, Env { threads: Threads::Simulated(Arc::new(|| SYNC)), ..env(0) });
        cluster.ready().await;
        let group = cluster.create_topic(0, "t", 1, 1, &[]).await[0];
        cluster.append(group, batch("synced")).await;
        let (key, value) = ("write.caching".into(), Some("true".into()));
        let ops = vec![ConfigOp { key, op: ConfigOpKind::Set, value }];
        let changes = vec![ConfigChange { resource: ConfigResource::Topic("t".into()), ops }];
        let alter =
            ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
        cluster.node(0).controller_request(alter).await.expect("is altered");
        let deadline = Instant::now() + Duration::from_secs(5);
        loop {
            let sent = Instant::now();
            assert!(sent < deadline, "write caching has not taken effect");
            cluster.append(group, batch("x")).await;
            if sent.elapsed() < SYNC {
                break;
            }
        }
        cluster.nodes.fill_with(|| None);
        disk().crash(&SimRandom::new(0));
        cluster.start(0);
        cluster.leader(group).await;
        assert!(cluster.node(0).metrics_text().contains("headrace_cache_losses_total 1\n"));
        cluster.stop_all().await;
    });
}
