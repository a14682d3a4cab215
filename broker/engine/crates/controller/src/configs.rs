//! Applies configuration changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::command::{
    ConfigChange, ConfigOp, ConfigResource, ConfigResult, ControllerReply, TopicRef,
};
use super::error::{reject, ControllerError, ErrorCode};
use super::properties::{survives_replace, ClusterConfig, Overrides, Scope, TopicConfig};
use super::{names, State};
use crate::image::{NodeId, Topic};

type OverridesByName = Arc<BTreeMap<String, Overrides>>;

/// Maximum number of groups, or of client metrics subscriptions, with overrides.
const MAX_NAMED: usize = 10_000;
const MAX_NAME_BYTES: usize = 1_024;

impl State {
    pub(super) fn alter_configs(
        &mut self,
        changes: Vec<ConfigChange>,
        validate_only: bool,
        replace: bool,
    ) -> ControllerReply {
        let level = self.image.feature_level;
        let results = changes
            .into_iter()
            .map(|change| {
                let outcome = match &change.resource {
                    ConfigResource::Topic(name) => {
                        self.alter_topic(name, &change.ops, validate_only, replace)
                    }
                    ConfigResource::Cluster => {
                        self.alter_cluster(&change.ops, validate_only, replace)
                    }
                    ConfigResource::Node(id) => {
                        self.alter_node(*id, &change.ops, validate_only, replace)
                    }
                    ConfigResource::Group(name) => {
                        let cluster = &self.image.cluster.overrides;
                        let resources = &mut self.image.group_configs;
                        let scope = (Scope::Group, level);
                        let next = changed_overrides(
                            scope,
                            resources,
                            name,
                            &change.ops,
                            replace,
                            cluster,
                        );
                        next.map(|next| put_named(resources, name, next, validate_only))
                    }
                    ConfigResource::ClientMetrics(name) => {
                        let (scope, empty) = ((Scope::ClientMetrics, level), Overrides::new());
                        let resources = &mut self.image.client_metrics;
                        let next =
                            changed_overrides(scope, resources, name, &change.ops, replace, &empty);
                        next.map(|next| put_named(resources, name, next, validate_only))
                    }
                };
                ConfigResult { resource: change.resource, error: outcome.err() }
            })
            .collect();
        ControllerReply::Configs(results)
    }

    fn alter_topic(
        &mut self,
        name: &str,
        ops: &[ConfigOp],
        validate_only: bool,
        replace: bool,
    ) -> Result<(), ControllerError> {
        let topic = self.require_topic(&TopicRef::Name(name.to_string()))?;
        let base = if replace { Overrides::new() } else { topic.overrides.clone() };
        let cluster = &self.image.cluster.overrides;
        let overrides = Scope::Topic.change(self.image.feature_level, &base, ops, cluster)?;
        names::check_overrides(name, &overrides)?;
        if validate_only || overrides == topic.overrides {
            return Ok(());
        }
        let config = TopicConfig::effective(&overrides, &self.image.local_config.overrides);
        let changed = Topic { overrides, config, ..(*topic).clone() };
        Arc::make_mut(&mut self.image.topics).insert(topic.name.clone(), Arc::new(changed));
        Ok(())
    }

    fn alter_cluster(
        &mut self,
        ops: &[ConfigOp],
        validate_only: bool,
        replace: bool,
    ) -> Result<(), ControllerError> {
        let current = &self.image.cluster.overrides;
        let level = self.image.feature_level;
        let mut base = current.clone();
        base.retain(|key, _| !replace || survives_replace(level, key));
        let overrides = Scope::Cluster.change(level, &base, ops, &Overrides::new())?;
        if !validate_only && overrides != *current {
            self.image.cluster = Arc::new(ClusterConfig::from(overrides));
            self.refresh_effective_config();
        }
        Ok(())
    }

    fn alter_node(
        &mut self,
        id: NodeId,
        ops: &[ConfigOp],
        validate_only: bool,
        replace: bool,
    ) -> Result<(), ControllerError> {
        self.require_node(id)?;
        let current = self.image.node_configs.get(&id);
        let (level, cluster) = (self.image.feature_level, &self.image.cluster.overrides);
        let mut base = current.cloned().unwrap_or_default();
        base.retain(|key, _| !replace || survives_replace(level, key));
        let overrides = Scope::Node.change(level, &base, ops, cluster)?;
        if !validate_only {
            self.set_node_config(id, overrides);
        }
        Ok(())
    }

    /// Replaces a node's overrides.
    pub(super) fn set_node_config(&mut self, id: NodeId, overrides: Overrides) {
        put(&mut self.image.node_configs, id, overrides);
        if self.local_id == Some(id) {
            self.refresh_effective_config();
        }
    }

    /// Recomputes the effective configuration of this node and of all topics. Node overrides take
    /// precedence over cluster properties.
    pub(super) fn refresh_effective_config(&mut self) {
        let cluster = &self.image.cluster;
        let node_overrides = self.local_id.and_then(|id| self.image.node_configs.get(&id));
        let local_config = node_overrides.map_or_else(
            || cluster.clone(),
            |node_overrides| {
                let mut overrides = cluster.overrides.clone();
                overrides.extend(node_overrides.clone());
                Arc::new(ClusterConfig::from(overrides))
            },
        );
        self.image.local_config = local_config.clone();
        for topic in Arc::make_mut(&mut self.image.topics).values_mut() {
            let config = TopicConfig::effective(&topic.overrides, &local_config.overrides);
            if topic.config != config {
                Arc::make_mut(topic).config = config;
            }
        }
    }
}

/// Returns the new overrides of a group or subscription, which need not exist yet.
fn changed_overrides(
    (scope, level): (Scope, i32),
    resources: &OverridesByName,
    name: &str,
    ops: &[ConfigOp],
    replace: bool,
    inherited: &Overrides,
) -> Result<Overrides, ControllerError> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        let reason = format!("the resource name must be 1 to {MAX_NAME_BYTES} bytes long");
        return reject(ErrorCode::INVALID_REQUEST, reason);
    }
    let current = resources.get(name);
    if current.is_none() && resources.len() >= MAX_NAMED {
        let reason = format!("at most {MAX_NAMED} resources can have overrides; delete some first");
        return reject(ErrorCode::POLICY_VIOLATION, reason);
    }
    let base = current.filter(|_| !replace).cloned().unwrap_or_default();
    scope.change(level, &base, ops, inherited)
}

fn put_named(resources: &mut OverridesByName, name: &str, next: Overrides, validate_only: bool) {
    if !validate_only {
        put(resources, name.to_string(), next);
    }
}

/// Stores the overrides, or removes the resource if there are none.
fn put<K: Ord + Clone>(resources: &mut Arc<BTreeMap<K, Overrides>>, key: K, next: Overrides) {
    match next.is_empty() {
        true => Arc::make_mut(resources).remove(&key),
        false => Arc::make_mut(resources).insert(key, next),
    };
}
