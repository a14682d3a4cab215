//! Decides from the names of the backups which restore points a bucket keeps.

use headrace_tier::ObjectId;

/// The time between two points counts for at most this share of the retention. An outage, or
/// clocks that jump ahead, therefore cannot expire the whole history.
const GAPS_PER_RETENTION: i64 = 8;
/// Beyond this many, older points are thinned out, so that their listing stays short.
const RECENT_POINTS: usize = 1_000;
/// Enough for seven days of the default interval.
const OLDER_POINTS: i64 = 2_100;

/// Returns the restore points among `ids` from `oldest` on, each with its time.
pub(crate) fn since(ids: &[ObjectId], oldest: Option<ObjectId>) -> Vec<(ObjectId, i64)> {
    let kept = ids.iter().filter(|&&id| Some(id) >= oldest);
    kept.filter_map(|&id| Some((id, id.point_ms()?))).collect()
}

/// Returns the newest point that is at least `retention_ms` older than the last one.
pub(crate) fn oldest_needed(ids: &[ObjectId], retention_ms: i64) -> Option<ObjectId> {
    let (points, mut age_ms) = (since(ids, None), 0i64);
    let max_gap_ms = (retention_ms / GAPS_PER_RETENTION).max(1);
    points.windows(2).rev().find_map(|pair| {
        age_ms = age_ms.saturating_add((pair[1].1 - pair[0].1).clamp(0, max_gap_ms));
        (age_ms >= retention_ms).then_some(pair[0].0)
    })
}

/// Returns the points that are not deleted.
pub(crate) fn retained(
    ids: &[ObjectId],
    oldest: Option<ObjectId>,
    retention_ms: i64,
) -> Vec<ObjectId> {
    let mut points = if retention_ms > 0 { since(ids, oldest) } else { Vec::new() };
    let recent = points.split_off(points.len().saturating_sub(RECENT_POINTS));
    let span_ms = points.first().zip(recent.last()).map_or(0, |(first, last)| last.1 - first.1);
    let slot_ms = (span_ms.min(retention_ms) / OLDER_POINTS).max(1);
    points.dedup_by_key(|(_, time_ms)| *time_ms / slot_ms);
    points.into_iter().chain(recent).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const WEEK_MS: i64 = 7 * 1_440 * MINUTE_MS;

    fn points(times_ms: impl IntoIterator<Item = i64>) -> Vec<ObjectId> {
        let name = |(revision, ms)| ObjectId { term: 1, revision, nonce: 7 }.dated(ms);
        (0..).zip(times_ms).map(name).collect()
    }

    #[test]
    fn a_week_of_default_checkpoints_is_kept_in_full() {
        let ids = points((0..3_000).map(|n| n * 5 * MINUTE_MS));
        let oldest = oldest_needed(&ids, WEEK_MS);
        assert_eq!(oldest, Some(ids[3_000 - 2_017]));
        assert_eq!(retained(&ids, oldest, WEEK_MS), ids[3_000 - 2_017..]);
        assert_eq!(oldest_needed(&ids[..2_016], WEEK_MS), None);
        assert_eq!(oldest_needed(&ids, i64::MAX), None);
        assert_eq!(retained(&ids, None, 0), []);
    }

    #[test]
    fn frequent_checkpoints_are_thinned_out() {
        let ids = points((0..60_000).map(|n| n * 10_000));
        let kept = retained(&ids, None, WEEK_MS);
        assert!(kept.len() <= 3_101 && kept[0] == ids[0] && kept.ends_with(&ids[59_000..]));
    }

    #[test]
    fn a_jump_of_the_clocks_expires_an_eighth_at_most() {
        let week = (0..=2_016).map(|n| n * 5 * MINUTE_MS);
        for jumped_ms in [0, 100 * WEEK_MS] {
            let ids = points(week.clone().chain([jumped_ms]));
            assert!(oldest_needed(&ids, WEEK_MS).unwrap() <= ids[2_016 / 8]);
        }
    }
}
