//! The protocols of release 0.4.0, which hid them in Kafka's messages. They are used only with its
//! clusters, and with its nodes during an upgrade.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use headrace_cluster::controller::links::OWNERS_SINCE_LEVEL;
use headrace_cluster::controller::ownership::groups::Translation;
use headrace_cluster::image::Topic;
use headrace_cluster::Image;
use headrace_coordinators::ServiceDeps;
use headrace_wire::messages::describe_configs::DescribeConfigsResource;
use headrace_wire::messages::DescribeConfigsRequest;

use crate::cursor::MAX_OFFSET;
use crate::error::Result;
use crate::exports::{document, Document, ExportedAccess, ExportedLink};
use crate::local::{self, LATEST};
use crate::source::Source;

const BROKER: i8 = 4;
/// A string of the Kafka protocol has at most 32,767 bytes.
const PIECE_CHARS: usize = 8_000;
const FIRST: i64 = 0x4C4B << 48;
/// Between nodes, a ListOffsets timestamp in this range carries an offset to translate. The
/// response's timestamp is 1 if the translation is pending.
pub const TRANSLATIONS: RangeInclusive<i64> = FIRST..=FIRST + MAX_OFFSET;

pub fn offset_of(timestamp: i64) -> i64 {
    timestamp - FIRST
}

/// Before the feature level of owners, leaders only report their high watermarks.
pub(crate) async fn translate(
    deps: &ServiceDeps,
    topic: &Topic,
    offsets: &BTreeMap<i32, i64>,
) -> Result<BTreeMap<i32, Translation>> {
    let is_supported = deps.node.image().feature_level() >= OWNERS_SINCE_LEVEL;
    let timestamp =
        |offset: i64| if is_supported { FIRST + offset.min(MAX_OFFSET) } else { LATEST };
    let queries = offsets.iter().map(|(&index, &offset)| (index, timestamp(offset)));
    let listed = local::list_offsets(deps, topic, queries.collect()).await?.into_iter();
    let translation = |offset, timestamp| Translation { offset, is_pending: timestamp == 1 };
    Ok(listed.map(|(index, p)| (index, translation(p.offset, p.timestamp))).collect())
}

/// Returns a document in pieces, as the values of a key of the cluster's default configuration.
pub fn export(image: &Image, key: &str) -> Option<Vec<String>> {
    let text = match key {
        ExportedAccess::LEGACY_KEY => document(image, ExportedAccess::SECTION)?,
        Vec::<ExportedLink>::LEGACY_KEY => document(image, Vec::<ExportedLink>::SECTION)?,
        "headrace.link.mirrored" => {
            let mirrors = image.topics().filter(|topic| topic.active_mirror().is_some());
            serde_json::to_string(&Vec::from_iter(mirrors.map(|topic| &*topic.name))).ok()?
        }
        _ => return None,
    };
    Some(Vec::from_iter(text.chars()).chunks(PIECE_CHARS).map(String::from_iter).collect())
}

/// Returns the text of an exported key. It is empty if the source does not reveal it.
pub(crate) async fn import(source: &Source, key: &str) -> Result<String> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        configuration_keys: Some(vec![key.into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let results = source.send_any(&request).await?.results;
    let entries = results.iter().flat_map(|result| &result.configs).filter(|e| &*e.name == key);
    Ok(entries.filter_map(|entry| entry.value.as_deref()).collect())
}
