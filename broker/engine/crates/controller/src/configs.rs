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

/// Maximum number of groups, or of client metrics subscriptions, with overrides.
const MAX_NAMED: usize = 10_000;
const MAX_NAME_BYTES: usize = 1_024;

/// The operations on one resource, with the options of their command.
#[derive(Clone, Copy)]
struct Edit<'a> {
    ops: &'a [ConfigOp],
    validate_only: bool,
    replace: bool,
    level: i32,
}

impl Edit<'_> {
    /// Returns the overrides that result from this edit.
    fn apply(
        self,
        scope: Scope,
        mut current: Overrides,
        inherited: &Overrides,
    ) -> Result<Overrides, ControllerError> {
        if self.replace {
            let is_broker = matches!(scope, Scope::Cluster | Scope::Node);
            current.retain(|key, _| is_broker && survives_replace(self.level, key));
        }
        scope.change(self.level, &current, self.ops, inherited)
    }
}

impl State {
    pub(super) fn alter_configs(
        &mut self,
        changes: Vec<ConfigChange>,
        validate_only: bool,
        replace: bool,
    ) -> ControllerReply {
        let results = changes.into_iter().map(|ConfigChange { resource, ops }| {
            let edit = Edit { ops: &ops, validate_only, replace, level: self.image.feature_level };
            let image = &mut self.image;
            let outcome = match &resource {
                ConfigResource::Topic(name) => self.alter_topic(name, edit),
                ConfigResource::Cluster => self.alter_cluster(edit),
                ConfigResource::Node(id) => self.alter_node(*id, edit),
                ConfigResource::Group(name) => {
                    let cluster = &image.cluster.overrides;
                    alter_named(Scope::Group, &mut image.group_configs, name, cluster, edit)
                }
                ConfigResource::ClientMetrics(name) => {
                    let resources = &mut image.client_metrics;
                    alter_named(Scope::ClientMetrics, resources, name, &Overrides::new(), edit)
                }
            };
            ConfigResult { resource, error: outcome.err() }
        });
        ControllerReply::Configs(results.collect())
    }

    fn alter_topic(&mut self, name: &str, edit: Edit) -> Result<(), ControllerError> {
        let topic = self.require_topic(&TopicRef::Name(name.to_string()))?;
        let cluster = &self.image.cluster.overrides;
        let overrides = edit.apply(Scope::Topic, topic.overrides.clone(), cluster)?;
        names::check_overrides(name, &overrides)?;
        self.check_tiering(name, &topic.overrides, &overrides, false)?;
        if !edit.validate_only && overrides != topic.overrides {
            let config = TopicConfig::effective(&overrides, &self.image.local_config.overrides);
            self.image.put_topic(Topic { overrides, config, ..(*topic).clone() });
        }
        Ok(())
    }

    fn alter_cluster(&mut self, edit: Edit) -> Result<(), ControllerError> {
        let current = &self.image.cluster.overrides;
        let overrides = edit.apply(Scope::Cluster, current.clone(), &Overrides::new())?;
        if !edit.validate_only && overrides != *current {
            self.image.cluster = Arc::new(ClusterConfig::from(overrides));
            self.refresh_effective_config();
        }
        Ok(())
    }

    fn alter_node(&mut self, id: NodeId, edit: Edit) -> Result<(), ControllerError> {
        self.require_node(id)?;
        let current = self.image.node_configs.get(&id).cloned().unwrap_or_default();
        let overrides = edit.apply(Scope::Node, current, &self.image.cluster.overrides)?;
        if !edit.validate_only {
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

/// Edits the overrides of a group or subscription, which need not exist yet.
fn alter_named(
    scope: Scope,
    resources: &mut Arc<BTreeMap<String, Overrides>>,
    name: &str,
    inherited: &Overrides,
    edit: Edit,
) -> Result<(), ControllerError> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        let reason = format!("the resource name must be 1 to {MAX_NAME_BYTES} bytes long");
        return reject(ErrorCode::INVALID_REQUEST, reason);
    }
    let current = resources.get(name);
    if current.is_none() && resources.len() >= MAX_NAMED {
        let reason = format!("at most {MAX_NAMED} resources can have overrides; delete some first");
        return reject(ErrorCode::POLICY_VIOLATION, reason);
    }
    let next = edit.apply(scope, current.cloned().unwrap_or_default(), inherited)?;
    if !edit.validate_only {
        put(resources, name.to_string(), next);
    }
    Ok(())
}

/// Stores the overrides, or removes the resource if there are none.
fn put<K: Ord + Clone>(resources: &mut Arc<BTreeMap<K, Overrides>>, key: K, next: Overrides) {
    match next.is_empty() {
        true => Arc::make_mut(resources).remove(&key),
        false => Arc::make_mut(resources).insert(key, next),
    };
}
