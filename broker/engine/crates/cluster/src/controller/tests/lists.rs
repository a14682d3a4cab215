//! Topic listings and node load.

use super::super::lanes::{lanes, Measure};
use super::super::lists::{balance, topics_page, Only, Sort, Wanted, Weight};
use super::health::world;
use crate::image::RaftGroupId;

/// Returns a usage derived from the group ID.
fn usage_of(group: RaftGroupId) -> Weight {
    Weight { bytes: group, stored_bytes: 2 * group, bytes_per_second: 100 - group }
}

fn names(query: &Wanted) -> Vec<String> {
    let page = topics_page(&world("1"), query, |_| true, usage_of);
    page.topics.into_iter().map(|topic| topic.name).collect()
}

#[test]
fn topics_are_filtered_sorted_and_paginated() {
    let all = Wanted { limit: 10, ..Wanted::default() };
    assert_eq!(names(&all), ["single", "three"]);
    assert_eq!(names(&Wanted { descending: true, limit: 1, ..all.clone() }), ["three"]);
    assert_eq!(names(&Wanted { from: 1, ..all.clone() }), ["three"]);
    assert_eq!(names(&Wanted { search: "HRE".into(), ..all.clone() }), ["three"]);
    assert!(names(&Wanted { only: Only::Internal, ..all.clone() }).is_empty());
    let by = |sort| names(&Wanted { sort, ..all.clone() });
    assert_ne!(by(Sort::Size), by(Sort::Written), "larger topics have lower write rates");
}

#[test]
fn unhealthy_topics_are_counted_and_filtered() {
    let mut view = world("1");
    // Node 2 leads `three` and has no replica of `single`.
    view.dead = vec![2];
    let query = Wanted { only: Only::NotWell, sort: Sort::Trouble, limit: 10, ..Wanted::default() };
    let page = topics_page(&view, &query, |_| true, usage_of);
    assert_eq!((page.own, page.not_well, page.found), (2, 1, 1));
    assert_eq!((page.topics[0].name.as_str(), page.topics[0].leaderless), ("three", 1));
}

#[test]
fn hidden_topics_are_not_counted() {
    let query = Wanted { limit: 10, ..Wanted::default() };
    let page = topics_page(&world("1"), &query, |name| name == "single", usage_of);
    assert_eq!((page.own, page.found, page.topics.len()), (1, 1, 1));
}

#[test]
fn load_is_reported_per_node() {
    let loads: Vec<_> = balance(&world("1"), usage_of)
        .into_iter()
        .map(|load| (load.node_id, load.leaders, load.replicas, load.behind))
        .collect();
    assert_eq!(loads, [(0, 1, 2, 0), (1, 0, 1, 0), (2, 1, 1, 0)]);
}

#[test]
fn partition_map_covers_all_partitions_within_the_column_limit() {
    let view = world("1");
    let map = lanes(&view, Measure::Replicas, 200, |_| true, usage_of);
    assert_eq!(map.nodes, [0, 1, 2]);
    let sums = |column: usize| map.columns[column].amounts.clone();
    assert_eq!((map.columns.len(), sums(0), sums(1)), (2, vec![1, 0, 0], vec![1, 1, 1]));
    let single_column = lanes(&view, Measure::Replicas, 1, |_| true, usage_of);
    assert_eq!(single_column.columns[0].amounts, [2, 1, 1]);
    assert_eq!(
        (single_column.columns[0].topic.as_str(), single_column.columns[0].partitions),
        ("single", 2)
    );
}
