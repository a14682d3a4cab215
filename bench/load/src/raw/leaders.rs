//! Finds a topic's leaders and log end offsets.

use std::collections::BTreeMap;
use std::io;

use super::wire::{Api, Connection};
use super::Options;

const METADATA: Api = Api { key: 3, version: 4 };
const LIST_OFFSETS: Api = Api { key: 2, version: 1 };
const LATEST: i64 = -1;

pub struct Leader {
    pub address: String,
    pub partitions: Vec<usize>,
}

/// Returns the brokers that lead at least one partition of the topic.
pub fn discover(options: &Options) -> io::Result<Vec<Leader>> {
    let topic = &options.topic;
    let address = options.bootstrap.split(',').next().unwrap_or_default();
    let mut connection = Connection::open(address, options.ca.as_deref())?;
    let mut request = connection.request(METADATA);
    request.topic(topic).i8(0); // no auto-creation
    connection.call(request)?;
    connection.skip(4)?; // throttle time
    let mut brokers = BTreeMap::new();
    for _ in 0..connection.count()? {
        let id = connection.i32()?;
        let address = format!("{}:{}", connection.string()?, connection.i32()?);
        connection.string()?; // rack
        brokers.insert(
            id,
            Leader {
                address,
                partitions: Vec::new(),
            },
        );
    }
    connection.string()?; // cluster ID
    connection.skip(8)?; // controller ID, number of topics
    connection.check_error("Metadata")?;
    connection.string()?; // topic
    connection.skip(1)?; // is internal
    for _ in 0..connection.count()? {
        connection.check_error("Metadata")?;
        let partition = connection.count()?;
        let leaderless = || io::Error::other(format!("partition {partition} has no leader"));
        let leader = brokers.get_mut(&connection.i32()?).ok_or_else(leaderless)?;
        leader.partitions.push(partition);
        connection.skip_array(4)?; // replicas
        connection.skip_array(4)?; // in-sync replicas
    }
    brokers.retain(|_, broker| !broker.partitions.is_empty());
    ensure!(!brokers.is_empty(), "topic {topic} has no partitions");
    Ok(brokers.into_values().collect())
}

/// Returns the log end offsets, by partition.
pub fn end_offsets(leaders: &[Leader], options: &Options) -> io::Result<Vec<i64>> {
    let mut offsets = vec![-1; leaders.iter().map(|leader| leader.partitions.len()).sum()];
    for leader in leaders {
        let mut connection = Connection::open(&leader.address, options.ca.as_deref())?;
        let mut request = connection.request(LIST_OFFSETS);
        request.i32(-1); // replica ID
        request.topic(&options.topic).count(leader.partitions.len());
        for &partition in &leader.partitions {
            request.count(partition).i64(LATEST);
        }
        connection.call(request)?;
        for _ in 0..connection.topic()? {
            let partition = connection.partition("ListOffsets", &leader.partitions)?;
            connection.skip(8)?; // timestamp
            offsets[partition] = connection.i64()?;
        }
    }
    ensure!(!offsets.contains(&-1), "ListOffsets omitted a partition");
    Ok(offsets)
}
