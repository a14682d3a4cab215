//! UnregisterBroker and UpdateFeatures.

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::{ControllerCommand, FEATURE_LEVEL_MAX};
use headrace_wire::messages::update_features::{FeatureUpdateKey, UpdatableFeatureResult};
use headrace_wire::messages::{
    UnregisterBrokerRequest, UnregisterBrokerResponse, UpdateFeaturesRequest,
    UpdateFeaturesResponse,
};
use headrace_wire::ErrorCode;

use super::api_versions::FEATURES;
use crate::context::RequestContext;
use crate::error::{controller_error, ApiError};

/// The feature level that determines which formats nodes may write.
const LEVEL: &str = "headrace.version";
/// Kafka's codes for upgrade, safe downgrade and unsafe downgrade.
const UPGRADE_TYPES: [i8; 3] = [1, 2, 3];

pub(crate) async fn unregister_broker(
    cx: RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    match unregister(&cx, request.broker_id).await {
        Ok(()) => UnregisterBrokerResponse::default(),
        Err(error) => UnregisterBrokerResponse {
            error_code: cx.code(error.code),
            error_message: error.text(),
            ..Default::default()
        },
    }
}

async fn unregister(cx: &RequestContext, node_id: i32) -> Result<(), ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    if cx.image().node(node_id).is_some() && cx.node().is_alive(node_id) {
        let reason = format!("node {node_id} is still running; stop it first");
        return Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    }
    let command = ControllerCommand::UnregisterNode { node_id };
    cx.node().controller_request(command).await.map(|_| ()).map_err(controller_error)
}

pub(crate) async fn update_features(
    cx: RequestContext,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    // Updates are atomic: one failure rejects the whole request (KIP-1022).
    if let Err(error) = apply_updates(&cx, &request).await {
        return UpdateFeaturesResponse {
            error_code: cx.code(error.code),
            error_message: error.text(),
            ..Default::default()
        };
    }
    if cx.version >= 2 {
        return UpdateFeaturesResponse::default();
    }
    let results = request.feature_updates.iter();
    let results = results.map(|update| UpdatableFeatureResult {
        feature: update.feature.clone(),
        ..Default::default()
    });
    UpdateFeaturesResponse { results: results.collect(), ..Default::default() }
}

async fn apply_updates(
    cx: &RequestContext,
    request: &UpdateFeaturesRequest,
) -> Result<(), ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    // As in Apache Kafka, setting a feature to its current level is a no-op.
    let is_change = |update: &&FeatureUpdateKey| {
        let requested = (&*update.feature, update.max_version_level);
        !FEATURES.contains(&requested) || !UPGRADE_TYPES.contains(&update.upgrade_type)
    };
    let updates = request.feature_updates.iter().filter(is_change);
    let levels: Result<Vec<i32>, ApiError> =
        updates.map(|update| validate_update(cx, update)).collect();
    // Feature names are unique within a request.
    let Some(&level) = levels?.last() else { return Ok(()) };
    if request.validate_only {
        return Ok(());
    }
    let command = ControllerCommand::SetFeatureLevel { level };
    cx.node().controller_request(command).await.map(|_| ()).map_err(controller_error)
}

/// Validates an update. Only `headrace.version` can be raised; other features are fixed per
/// release.
fn validate_update(cx: &RequestContext, update: &FeatureUpdateKey) -> Result<i32, ApiError> {
    let reject = |reason: String| Err(ApiError::new(ErrorCode::InvalidUpdateVersion, reason));
    if &*update.feature != LEVEL {
        let feature = &update.feature;
        return reject(format!("{feature} is fixed per release; only {LEVEL} can be set"));
    }
    let level = i32::from(update.max_version_level);
    let image = cx.image();
    let highest = image.nodes().map(|node| node.feature_level_max).min();
    let highest = highest.unwrap_or(FEATURE_LEVEL_MAX).min(FEATURE_LEVEL_MAX);
    let lowest = image.feature_level();
    if !(lowest..=highest).contains(&level) {
        return reject(format!("{LEVEL} {level} is not between {lowest} and {highest}"));
    }
    Ok(level)
}
