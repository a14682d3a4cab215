//! Applies the cluster properties from a node's configuration file.
//!
//! A value from the file applies only if the cluster has none, just as dynamic configuration
//! overrides server.properties in Apache Kafka. The values are applied before clients are served:
//! before a new cluster gets its UUID, and before a starting node enters service.

use std::sync::Arc;
use std::time::Duration;

use super::controller;
use super::inner::Inner;
use crate::controller::command::{ConfigChange, ConfigOp, ConfigOpKind, ConfigResource};
use crate::controller::properties::{describe_cluster, ConfigSource};
use crate::controller::{ControllerCommand, ControllerReply};
use crate::error::ControllerError;
use crate::image::Image;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Waits for bootstrap to finish, then applies the file's properties, retrying on failure.
pub(crate) async fn apply_from_file(inner: &Arc<Inner>) {
    let mut changes = inner.view.changes();
    while inner.view.image().cluster_uuid().is_none() {
        // The view lives as long as the node.
        let _ = changes.changed().await;
    }
    while let Err(error) = set_missing(inner).await {
        tracing::warn!(%error, "cannot apply cluster properties from the file; retrying");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Sets the file's properties that the cluster lacks. Rejected values are logged and skipped.
///
/// # Errors
/// If the controller request fails.
pub(crate) async fn set_missing(inner: &Arc<Inner>) -> Result<(), ControllerError> {
    let missing = missing(&inner.view.image(), inner.config.cluster_properties.iter());
    if missing.is_empty() {
        return Ok(());
    }
    // One change per property, so that a rejected value does not block the others.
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
        tracing::error!(?reply, "unexpected controller reply to AlterConfigs");
        return Ok(());
    };
    let mut set = Vec::new();
    for ((key, value), result) in missing.into_iter().zip(results) {
        match result.error {
            None => set.push(format!("{key}={value}")),
            Some(error) => {
                tracing::warn!(key, value, %error, "cluster property from the file was rejected");
            }
        }
    }
    tracing::info!("cluster properties set from the configuration file: {}", set.join(", "));
    Ok(())
}

/// Returns the `configured` properties that are unset in the cluster and differ from the default.
fn missing<'a>(
    image: &Image,
    configured: impl Iterator<Item = (&'a String, &'a String)>,
) -> Vec<(&'a String, &'a String)> {
    let effective = describe_cluster(image.layers(None));
    let is_missing = |(key, value): &(&String, &String)| {
        // Enabling it on an existing cluster would lock out clients that have no ACLs.
        if *key == "authorization" && image.cluster_uuid().is_some() {
            return false;
        }
        let current = effective.iter().find(|entry| entry.name == **key);
        // Keep unknown keys, so that the controller's rejection reports them.
        current.is_none_or(|entry| {
            let same = entry.value == **value && !image.default_follows_node_count(key);
            entry.source == ConfigSource::Default && !same
        })
    };
    configured.filter(is_missing).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use uuid::Uuid;

    use super::*;
    use crate::controller::State;

    fn bootstrapped(replicated_by_default: bool) -> State {
        let mut state = State::new();
        let (cluster_uuid, seed_nodes) = (Uuid::from_u128(1), 1);
        let command =
            ControllerCommand::SetClusterUuid { cluster_uuid, seed_nodes, replicated_by_default };
        state.apply(1, command).expect("sets the UUID");
        state
    }

    fn missing_keys(state: &State, file: &[(&str, &str)]) -> Vec<String> {
        let file: BTreeMap<String, String> =
            file.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        missing(&state.image(), file.iter()).into_iter().map(|(key, _)| key.clone()).collect()
    }

    #[test]
    fn file_applies_only_to_unset_properties() {
        let mut state = bootstrapped(true);
        let file = [("num.partitions", "6"), ("auto.create.topics.enable", "true")];
        assert_eq!(missing_keys(&state, &file), ["num.partitions"], "the other is the default");
        let op = ConfigOp {
            key: "num.partitions".into(),
            op: ConfigOpKind::Set,
            value: Some("9".into()),
        };
        let changes = vec![ConfigChange { resource: ConfigResource::Cluster, ops: vec![op] }];
        let set = ControllerCommand::AlterConfigs { changes, validate_only: false, replace: false };
        state.apply(2, set).expect("is set");
        assert!(missing_keys(&state, &file).is_empty());
    }

    #[test]
    fn authorization_is_only_set_for_a_new_cluster() {
        let file = [("authorization", "on")];
        assert_eq!(missing_keys(&State::new(), &file), ["authorization"]);
        assert!(missing_keys(&bootstrapped(true), &file).is_empty());
    }

    #[test]
    fn factor_in_the_file_overrides_the_automatic_default() {
        let file = [("default.replication.factor", "1")];
        assert_eq!(missing_keys(&bootstrapped(true), &file), ["default.replication.factor"]);
        assert!(
            missing_keys(&bootstrapped(false), &file).is_empty(),
            "older clusters have 1 anyway"
        );
    }
}
