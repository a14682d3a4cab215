//! Monitors free disk space, so that producers get a retriable error before the disk fills up.

use std::sync::Arc;
use std::time::Duration;

use headrace_env::Space;

use super::inner::Inner;
use crate::config::NodeConfig;
use crate::shard::{FreeSpace, Input};

/// Short enough that the writes between two polls fit in the reserve.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The default reserve is the volume size divided by this, up to `MAX_RESERVE_BYTES`.
const RESERVE_DIVISOR: u64 = 20;
const MAX_RESERVE_BYTES: u64 = 1 << 30;
/// Hysteresis: free space must exceed a threshold by 1/8 to recover, which prevents flapping.
const MARGIN_DIVISOR: u64 = 8;

/// Polls the data volume until the node stops.
pub(super) async fn watch(inner: Arc<Inner>) {
    let mut level = FreeSpace::Sufficient;
    let mut delivered = true;
    loop {
        let (disk, dir) = (inner.env.disk.clone(), inner.config.data_dir.clone());
        let measured = inner.env.threads.spawn_blocking(move || disk.space_bytes(&dir)).await;
        if let Ok(Ok(space)) = measured {
            let reserve = reserve_bytes(&inner.config, space);
            // Background work stops well before producers would be rejected because of it. It may
            // use the margin once they are, since compaction is what frees space.
            let margin = if level == FreeSpace::Sufficient { reserve / 4 } else { 0 };
            inner.space.set_floor(reserve.saturating_add(margin));
            let unpromised = space.usable.saturating_sub(inner.space.reserved_bytes());
            let new_level = next_level(level, unpromised, reserve);
            inner.metrics.record_disk_space(space, reserve);
            if new_level != level {
                (level, delivered) = (new_level, false);
                report(&inner, new_level, space.usable, reserve);
            }
        }
        // Resend if a queue was full, and while space is low so that newly started shards get it.
        if !delivered || level != FreeSpace::Sufficient {
            delivered = inner.shards.broadcast(|| Input::FreeSpace(level));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Reports a change in free space. A node that is low on space gives up leadership if it can.
fn report(inner: &Inner, space: FreeSpace, usable: u64, reserve: u64) {
    let dir = inner.config.data_dir.display();
    let impact = match space {
        FreeSpace::Sufficient => None,
        FreeSpace::Low => Some("produce requests are rejected"),
        FreeSpace::Critical => {
            Some("produce requests are rejected and replication to this node is paused")
        }
    };
    let text = impact.map(|impact| {
        format!(
            "the disk of {dir} is nearly full ({usable} bytes free, {reserve} reserved); \
             {impact} until space is freed"
        )
    });
    match &text {
        Some(text) => tracing::error!("{text}"),
        None => tracing::info!(usable, reserve, "disk space recovered"),
    }
    inner.health.set_disk_full(text);
    inner.announce_draining();
}

/// Returns the configured reserve, or a fraction of the volume plus one journal file per shard.
pub(super) fn reserve_bytes(config: &NodeConfig, space: Space) -> u64 {
    config.disk_reserve_bytes.unwrap_or_else(|| {
        let journals = config.journal_bytes.saturating_mul(config.shards as u64);
        (space.total / RESERVE_DIVISOR).min(MAX_RESERVE_BYTES).saturating_add(journals)
    })
}

fn next_level(previous: FreeSpace, usable: u64, reserve: u64) -> FreeSpace {
    let below = |limit: u64, was_below: bool| {
        let margin = if was_below { limit / MARGIN_DIVISOR } else { 0 };
        usable < limit.saturating_add(margin)
    };
    if below(reserve / 2, previous == FreeSpace::Critical) {
        FreeSpace::Critical
    } else if below(reserve, previous != FreeSpace::Sufficient) {
        FreeSpace::Low
    } else {
        FreeSpace::Sufficient
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_level_recovers_with_hysteresis() {
        let mut level = FreeSpace::Sufficient;
        for (usable, expected) in [
            (800, FreeSpace::Sufficient),
            (799, FreeSpace::Low),
            (899, FreeSpace::Low),
            (399, FreeSpace::Critical),
            (449, FreeSpace::Critical),
            (450, FreeSpace::Low),
            (900, FreeSpace::Sufficient),
            (0, FreeSpace::Critical),
            (1_000, FreeSpace::Sufficient),
        ] {
            level = next_level(level, usable, 800);
            assert_eq!(level, expected, "{usable} left");
        }
        assert_eq!(
            next_level(FreeSpace::Sufficient, 0, 0),
            FreeSpace::Sufficient,
            "a reserve of 0 disables the check"
        );
    }

    #[test]
    fn default_reserve_includes_one_journal_per_shard() {
        let config = NodeConfig { shards: 4, journal_bytes: 100, ..NodeConfig::default() };
        let small = Space { total: 2_000, usable: 0 };
        assert_eq!(reserve_bytes(&config, small), 500);
        let large = Space { total: u64::MAX, usable: 0 };
        assert_eq!(reserve_bytes(&config, large), MAX_RESERVE_BYTES + 400);
        let configured = NodeConfig { disk_reserve_bytes: Some(7), ..config };
        assert_eq!(reserve_bytes(&configured, large), 7);
    }
}
