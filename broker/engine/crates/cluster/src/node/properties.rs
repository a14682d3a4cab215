//! Cluster properties in a node's configuration file.
//!
//! The cluster keeps its own values in the controller; a file's value counts where the cluster has
//! none, as a broker's file stands below dynamic configuration in Apache Kafka. Nobody is served
//! before: a new cluster gets them before its name, and a node that starts before it counts as
//! registered.

use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use crate::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use crate::controller::properties::{describe_cluster, ConfigSource};
use crate::controller::{ControllerCommand, ControllerReply};
use crate::error::ControllerError;
use crate::image::Image;

const RETRY_EVERY: Duration = Duration::from_millis(500);

/// Returns when the cluster has its name and all that this node's file says and nobody has set.
pub(crate) async fn settle(inner: &Arc<Inner>) {
    let mut changes = inner.view.changes();
    while inner.view.image().cluster_uuid().is_none() {
        // The view lives as long as the node.
        let _ = changes.changed().await;
    }
    while let Err(error) = set_missing(inner).await {
        tracing::warn!(%error, "cluster properties of the configuration file are not set yet");
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

/// Gives the cluster what this node's file says and nobody has set. What the controller refuses is
/// logged, and the cluster goes on without it.
///
/// # Errors
/// When the controller did not answer.
pub(crate) async fn set_missing(inner: &Arc<Inner>) -> Result<(), ControllerError> {
    let missing = missing(&inner.view.image(), inner.config.cluster_properties.iter());
    if missing.is_empty() {
        return Ok(());
    }
    // Each by itself: one that is refused holds up no other.
    let change = |(key, value): &(&String, &String)| ConfigChange {
        resource: ConfigResource::Cluster,
        ops: vec![ConfigOp {
            key: key.to_string(),
            op: ConfigOpKind::Set,
            value: Some(value.to_string()),
        }],
    };
    let changes = missing.iter().map(change).collect();
    let command = ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
    let reply = controller::request(inner, command).await?;
    let ControllerReply::Configs(results) = reply else {
        tracing::error!(?reply, "the controller answered AlterConfigs with something else");
        return Ok(());
    };
    let mut set = Vec::new();
    for ((key, value), result) in missing.into_iter().zip(results) {
        match result.error {
            None => set.push(format!("{key}={value}")),
            Some(error) => {
                tracing::warn!(key, value, %error, "not set from the configuration file");
            }
        }
    }
    tracing::info!("cluster properties set from the configuration file: {}", set.join(", "));
    Ok(())
}

/// What `wanted` says, nobody has set, and is not the default anyway.
fn missing<'a>(
    image: &Image,
    wanted: impl Iterator<Item = (&'a String, &'a String)>,
) -> Vec<(&'a String, &'a String)> {
    let in_force = describe_cluster(image.layers(None));
    let is_missing = |(key, value): &(&String, &String)| {
        // Enabling it on an existing cluster would lock out clients that have no ACLs.
        if *key == "authorization" && image.cluster_uuid().is_some() {
            return false;
        }
        let known = in_force.iter().find(|entry| entry.name == **key);
        // The controller's refusal of an unknown key names it.
        known.is_none_or(|entry| {
            let same = entry.value == **value && !image.follows_nodes(key);
            entry.source == ConfigSource::Default && !same
        })
    };
    wanted.filter(is_missing).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use uuid::Uuid;

    use super::*;
    use crate::controller::State;

    fn named(replicated_by_default: bool) -> State {
        let mut state = State::new();
        let (cluster_uuid, seed_nodes) = (Uuid::from_u128(1), 1);
        let name =
            ControllerCommand::SetClusterUuid { cluster_uuid, seed_nodes, replicated_by_default };
        state.apply(1, name).expect("is named");
        state
    }

    fn missing_of(state: &State, file: &[(&str, &str)]) -> Vec<String> {
        let file: BTreeMap<String, String> =
            file.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        missing(&state.image(), file.iter()).into_iter().map(|(key, _)| key.clone()).collect()
    }

    #[test]
    fn a_file_counts_where_nobody_has_set_anything() {
        let mut state = named(true);
        let file = [("num.partitions", "6"), ("auto.create.topics.enable", "true")];
        assert_eq!(missing_of(&state, &file), ["num.partitions"], "the other is the default");
        let op = ConfigOp {
            key: "num.partitions".into(),
            op: ConfigOpKind::Set,
            value: Some("9".into()),
        };
        let changes = vec![ConfigChange { resource: ConfigResource::Cluster, ops: vec![op] }];
        let set = ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
        state.apply(2, set).expect("is set");
        assert!(missing_of(&state, &file).is_empty());
    }

    #[test]
    fn authorization_is_only_set_for_a_new_cluster() {
        let file = [("authorization", "on")];
        assert_eq!(missing_of(&State::new(), &file), ["authorization"]);
        assert!(missing_of(&named(true), &file).is_empty());
    }

    #[test]
    fn a_factor_in_the_file_does_not_follow_the_nodes() {
        let file = [("default.replication.factor", "1")];
        assert_eq!(missing_of(&named(true), &file), ["default.replication.factor"]);
        assert!(missing_of(&named(false), &file).is_empty(), "older clusters have 1 anyway");
    }
}
