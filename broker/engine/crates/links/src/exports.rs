//! What a link needs to know about a Headrace source beyond the Kafka API.
//!
//! It requests a key of the cluster's default configuration by name. The response has JSON text in
//! consecutive pieces. Other brokers, and other requests, return no such key.

use headrace_cluster::controller::links::Takeover;
use headrace_cluster::Image;
use serde_json::json;

/// A string of the Kafka protocol has at most 32,767 bytes.
const PIECE_CHARS: usize = 8_000;

/// Returns the pieces of an exported key, or `None` for any other key.
pub fn export(image: &Image, key: &str) -> Option<Vec<String>> {
    let value = match key {
        "headrace.link.access" => {
            let acls: Vec<_> = image.acls().iter().filter(|acl| !acl.is_for_kafka()).collect();
            json!({ "roles": image.roles(), "acls": acls })
        }
        "headrace.link.mirrored" => {
            let mirrors =
                image.topics().filter_map(|topic| topic.active_mirror().map(|_| &*topic.name));
            mirrors.collect()
        }
        "headrace.link.takeovers" => {
            let links = image.links().iter().map(|(name, link)| {
                let topics = image.mirrors(name).filter_map(|(topic, _)| Takeover::of(topic));
                let active = image.mirrors(name).filter(|(t, _)| t.active_mirror().is_some());
                json!({
                    "mirrored": active.map(|(topic, _)| &*topic.name).collect::<Vec<_>>(),
                    "source_cluster_id": link.settings.source_cluster_id,
                    "include": link.settings.include,
                    "exclude": link.settings.exclude,
                    "sync_acls": link.settings.sync_acls,
                    "sync_quotas": link.settings.sync_quotas,
                    "copied": link.copied,
                    "retired": link.retired,
                    "topics": topics.collect::<Vec<_>>(),
                })
            });
            links.collect()
        }
        _ => return None,
    };
    let text: Vec<char> = value.to_string().chars().collect();
    Some(text.chunks(PIECE_CHARS).map(String::from_iter).collect())
}
