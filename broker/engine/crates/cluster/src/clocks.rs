//! Detects clock skew by comparing each node's wall clock with the majority.
//!
//! A leader whose clock is days ahead would treat recent records as expired, so time-based
//! retention runs only on nodes whose clock the majority confirms. Coordinators cannot pause, so
//! they use the [`ClusterTime`] instead of their own clock.

use std::collections::BTreeMap;

use headrace_env::Moment;

use crate::image::NodeId;

/// Maximum skew between clocks that agree. Far above network latency and normal NTP drift.
const TOLERANCE_MS: u64 = 30_000;

/// The local clock stands for the cluster while it is this close to the median, because reports
/// arrive late. Well below the tolerance, so that switching between the two is never a step.
const LOCAL_TOLERANCE_MS: u64 = TOLERANCE_MS / 3;

/// The time according to the median of the nodes' clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTime {
    /// Unix time.
    pub now_ms: i64,
    /// Whether a majority of the nodes agree. Nothing may expire otherwise.
    pub is_confirmed: bool,
}

impl ClusterTime {
    /// Returns whether a majority of the nodes disagree with `now_ms`.
    pub fn contradicts(self, now_ms: i64) -> bool {
        self.is_confirmed && !agree(self.now_ms, now_ms)
    }
}

/// Advances with the monotonic clock and is set from the [`ClusterTime`], so that a jump of the
/// local clock never reaches a stored timestamp.
pub struct FollowingClock {
    origin_ms: i64,
    pub is_confirmed: bool,
}

impl FollowingClock {
    pub fn new(local: Moment) -> FollowingClock {
        FollowingClock { origin_ms: origin_ms(local), is_confirmed: false }
    }

    /// Sets the clock. Returns whether it has jumped ahead, so that its readings look older than
    /// they are.
    pub fn follow(&mut self, time: ClusterTime, local: Moment) -> bool {
        // Without a majority, another node's clock is no better than this one's.
        let wall_ms = if time.is_confirmed { time.now_ms } else { local.wall_ms };
        let origin_ms = origin_ms(Moment { wall_ms, ..local });
        let was_behind = origin_ms > self.origin_ms && !agree(origin_ms, self.origin_ms);
        *self = FollowingClock { origin_ms, is_confirmed: time.is_confirmed };
        was_behind
    }

    pub fn at(&self, local: Moment) -> Moment {
        Moment { wall_ms: self.origin_ms.saturating_add(local.monotonic_ms), ..local }
    }
}

/// The wall-clock times reported by peers.
#[derive(Debug, Default)]
pub struct Clocks {
    /// The origin of the local monotonic clock according to each peer's wall clock. `None` for a
    /// peer whose release does not report its time.
    origins_ms: BTreeMap<NodeId, Option<i64>>,
}

impl Clocks {
    /// Records a peer's reported time.
    pub fn record(&mut self, node: NodeId, wall_ms: Option<i64>, monotonic_ms: i64) {
        let origin_ms = wall_ms.map(|wall_ms| origin_ms(Moment { wall_ms, monotonic_ms }));
        self.origins_ms.insert(node, origin_ms);
    }

    /// Returns whether a majority of the nodes, including this one, agree with the local clock.
    /// Nodes that have not reported yet disagree; nodes that cannot report are excluded.
    pub fn is_confirmed(&self, local_id: NodeId, nodes: &[NodeId], now: Moment) -> bool {
        let origins = self.known_origins(local_id, nodes, now).map(|(_, origin)| origin);
        self.is_majority(nodes, origins.filter(|&origin| agree(origin, origin_ms(now))).count())
    }

    /// Returns the median of the known clocks. A tie goes to the later one, because a timestamp
    /// that is too late only delays expiry.
    pub fn cluster_time(&self, local_id: NodeId, nodes: &[NodeId], now: Moment) -> ClusterTime {
        let origins = self.known_origins(local_id, nodes, now).map(|(_, origin)| origin);
        let mut origins: Vec<i64> = origins.collect();
        origins.sort_unstable();
        let local = origin_ms(now);
        let median = origins.get(origins.len() / 2).copied();
        let chosen = median.filter(|m| m.abs_diff(local) > LOCAL_TOLERANCE_MS).unwrap_or(local);
        let agreeing = origins.iter().filter(|&&origin| agree(origin, chosen)).count();
        ClusterTime {
            now_ms: chosen.saturating_add(now.monotonic_ms),
            is_confirmed: self.is_majority(nodes, agreeing),
        }
    }

    fn is_majority(&self, nodes: &[NodeId], count: usize) -> bool {
        2 * count > nodes.iter().filter(|node| self.origins_ms.get(node) != Some(&None)).count()
    }

    /// Returns the nodes whose clock is not confirmed by a majority of the known clocks.
    pub fn skewed_nodes(&self, local_id: NodeId, nodes: &[NodeId], now: Moment) -> Vec<NodeId> {
        let known_origins: Vec<(NodeId, i64)> = self.known_origins(local_id, nodes, now).collect();
        let agreeing = |reference| {
            known_origins.iter().filter(|&&(_, origin)| agree(origin, reference)).count()
        };
        let is_skewed =
            |&&(_, origin): &&(NodeId, i64)| 2 * agreeing(origin) <= known_origins.len();
        known_origins.iter().filter(is_skewed).map(|&(node, _)| node).collect()
    }

    fn known_origins<'a>(
        &'a self,
        local_id: NodeId,
        nodes: &'a [NodeId],
        now: Moment,
    ) -> impl Iterator<Item = (NodeId, i64)> + 'a {
        nodes.iter().filter_map(move |&node| match node == local_id {
            true => Some((node, origin_ms(now))),
            false => Some((node, (*self.origins_ms.get(&node)?)?)),
        })
    }
}

/// Returns the wall-clock time at which the monotonic clock was zero.
fn origin_ms(now: Moment) -> i64 {
    now.wall_at(0)
}

fn agree(left_ms: i64, right_ms: i64) -> bool {
    left_ms.abs_diff(right_ms) <= TOLERANCE_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Moment = Moment { wall_ms: 1_800_000_000_000, monotonic_ms: 50_000 };
    const WEEK_MS: i64 = 7 * 86_400_000;

    /// Returns node 0's view, given how far ahead each peer's clock is.
    fn clocks(ahead_ms: &[Option<i64>]) -> Clocks {
        let mut clocks = Clocks::default();
        for (node, ahead_ms) in (1..).zip(ahead_ms) {
            let wall_ms = ahead_ms.map(|ahead_ms| NOW.wall_ms + ahead_ms);
            clocks.record(node, wall_ms, NOW.monotonic_ms);
        }
        clocks
    }

    #[test]
    fn majority_decides_which_clocks_are_skewed() {
        let evaluate = |ahead_ms: &[Option<i64>], nodes: NodeId| {
            let nodes: Vec<NodeId> = (0..nodes).collect();
            let clocks = clocks(ahead_ms);
            (clocks.is_confirmed(0, &nodes, NOW), clocks.skewed_nodes(0, &nodes, NOW))
        };
        assert_eq!(evaluate(&[], 1), (true, vec![]), "a single node trusts its own clock");
        assert_eq!(evaluate(&[Some(900), Some(-20_000)], 3), (true, vec![]));
        assert_eq!(evaluate(&[Some(5), Some(WEEK_MS)], 3), (true, vec![2]));
        assert_eq!(evaluate(&[Some(-WEEK_MS), Some(-WEEK_MS)], 3), (false, vec![0]));
        assert_eq!(evaluate(&[Some(WEEK_MS)], 2), (false, vec![0, 1]), "no majority");
        assert_eq!(evaluate(&[], 3), (false, vec![]), "no peer has reported yet");
        assert_eq!(evaluate(&[Some(5)], 3), (true, vec![]), "a majority is enough");
        assert_eq!(evaluate(&[None, None], 3), (true, vec![]), "peers do not report time");
        assert_eq!(evaluate(&[None, Some(WEEK_MS)], 3), (false, vec![0, 2]));
    }

    #[test]
    fn cluster_time_is_the_majority_or_else_the_later_clock() {
        let evaluate = |ahead_ms: &[Option<i64>], nodes: NodeId| {
            let time = clocks(ahead_ms).cluster_time(0, &Vec::from_iter(0..nodes), NOW);
            (time.now_ms - NOW.wall_ms, time.is_confirmed)
        };
        assert_eq!(evaluate(&[], 1), (0, true));
        assert_eq!(evaluate(&[Some(-5), Some(-9)], 3), (0, true), "reports arrive late");
        for wrong_ms in [WEEK_MS, -WEEK_MS] {
            assert_eq!(evaluate(&[Some(0), Some(wrong_ms)], 3), (0, true));
            assert_eq!(evaluate(&[Some(wrong_ms), Some(wrong_ms)], 3), (wrong_ms, true));
            assert_eq!(evaluate(&[Some(wrong_ms)], 2), (wrong_ms.max(0), false));
            assert_eq!(evaluate(&[Some(wrong_ms)], 3), (wrong_ms.max(0), false));
        }
        assert_eq!(evaluate(&[Some(WEEK_MS), Some(-WEEK_MS)], 3), (0, false));
        assert_eq!(evaluate(&[], 3), (0, false), "no peer has reported yet");
        assert_eq!(evaluate(&[None, None], 3), (0, true), "peers do not report time");
    }

    #[test]
    fn only_a_confirmed_time_is_followed() {
        let mut clock = FollowingClock::new(NOW);
        let now_ms = NOW.wall_ms + WEEK_MS;
        assert!(!clock.follow(ClusterTime { now_ms, is_confirmed: false }, NOW));
        assert_eq!(clock.at(NOW).wall_ms, NOW.wall_ms);
        assert!(clock.follow(ClusterTime { now_ms, is_confirmed: true }, NOW), "it was behind");
        assert_eq!(clock.at(Moment { wall_ms: 0, ..NOW }).wall_ms, now_ms);
    }

    #[test]
    fn local_clock_step_is_detected_before_the_next_report() {
        let clocks = clocks(&[Some(0), Some(0)]);
        let later = Moment { wall_ms: NOW.wall_ms + WEEK_MS, monotonic_ms: 50_000 + WEEK_MS };
        assert!(clocks.is_confirmed(0, &[0, 1, 2], later), "a week has passed");
        let stepped = Moment { monotonic_ms: 50_001, ..later };
        assert!(!clocks.is_confirmed(0, &[0, 1, 2], stepped));
    }
}
