//! Topic listings and node load.

use super::super::lists::{
    node_loads, topics_page, PartitionUsage, TopicFilter, TopicQuery, TopicSort,
};
use super::super::partition_map::{partition_map, Measure};
use super::health::fake_view;
use crate::image::ReplicaGroupId;

/// Returns a usage derived from the group ID.
fn usage_of(group: ReplicaGroupId) -> PartitionUsage {
    PartitionUsage {
        bytes: group,
        stored_bytes: 2 * group,
        records: 1,
        bytes_per_second: 100 - group,
    }
}

fn names(query: &TopicQuery) -> Vec<String> {
    let page = topics_page(&fake_view("1"), query, |_| true, usage_of);
    page.topics.into_iter().map(|topic| topic.name).collect()
}

#[test]
fn topics_are_filtered_sorted_and_paginated() {
    let all = TopicQuery { limit: 10, ..TopicQuery::default() };
    assert_eq!(names(&all), ["single", "three"]);
    assert_eq!(names(&TopicQuery { descending: true, limit: 1, ..all.clone() }), ["three"]);
    assert_eq!(names(&TopicQuery { from: 1, ..all.clone() }), ["three"]);
    assert_eq!(names(&TopicQuery { search: "HRE".into(), ..all.clone() }), ["three"]);
    assert!(names(&TopicQuery { only: TopicFilter::Internal, ..all.clone() }).is_empty());
    let by = |sort| names(&TopicQuery { sort, ..all.clone() });
    assert_ne!(
        by(TopicSort::Size),
        by(TopicSort::WriteRate),
        "larger topics have lower write rates"
    );
}

#[test]
fn unhealthy_topics_are_counted_and_filtered() {
    let mut view = fake_view("1");
    // Node 2 leads `three` and has no replica of `single`.
    view.dead = vec![2];
    let query = TopicQuery {
        only: TopicFilter::Unhealthy,
        sort: TopicSort::Health,
        limit: 10,
        ..TopicQuery::default()
    };
    let page = topics_page(&view, &query, |_| true, usage_of);
    assert_eq!((page.user, page.unhealthy, page.matching), (2, 1, 1));
    assert_eq!((page.topics[0].name.as_str(), page.topics[0].leaderless), ("three", 1));
}

#[test]
fn hidden_topics_are_not_counted() {
    let query = TopicQuery { limit: 10, ..TopicQuery::default() };
    let page = topics_page(&fake_view("1"), &query, |name| name == "single", usage_of);
    assert_eq!((page.user, page.matching, page.topics.len()), (1, 1, 1));
}

#[test]
fn load_is_reported_per_node() {
    let loads: Vec<_> = node_loads(&fake_view("1"), usage_of)
        .into_iter()
        .map(|load| (load.node_id, load.leaders, load.replicas, load.out_of_sync))
        .collect();
    assert_eq!(loads, [(0, 1, 2, 0), (1, 0, 1, 0), (2, 1, 1, 0)]);
}

#[test]
fn partition_map_covers_all_partitions_within_the_column_limit() {
    let view = fake_view("1");
    let map = partition_map(&view, Measure::Replicas, 200, |_| true, usage_of);
    assert_eq!(map.nodes, [0, 1, 2]);
    let sums = |column: usize| map.columns[column].amounts.clone();
    assert_eq!((map.columns.len(), sums(0), sums(1)), (2, vec![1, 0, 0], vec![1, 1, 1]));
    let single_column = partition_map(&view, Measure::Replicas, 1, |_| true, usage_of);
    assert_eq!(single_column.columns[0].amounts, [2, 1, 1]);
    assert_eq!(
        (single_column.columns[0].topic.as_str(), single_column.columns[0].partitions),
        ("single", 2)
    );
}
