//! GetTelemetrySubscriptions and PushTelemetry (KIP-714). Pushes are counted and logged at debug
//! level; their payload is discarded.

use base64::prelude::{Engine, BASE64_URL_SAFE_NO_PAD};
use headrace_wire::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use headrace_wire::{ErrorCode, Str};
use uuid::Uuid;

use super::topics::random_uuid;
use crate::context::RequestContext;
use crate::telemetry::Client;

/// Kafka's `telemetry.max.bytes`, the maximum compressed payload size.
const MAX_BYTES: i32 = 1 << 20;
/// Codec IDs in order of preference: zstd, lz4, gzip, snappy.
const CODECS: [i8; 4] = [4, 3, 1, 2];
const UNCOMPRESSED: i8 = 0;

/// Kafka reserves the UUIDs 0 and 1.
fn is_reserved(id: Uuid) -> bool {
    id.is_nil() || id.as_u128() == 1
}

fn client(cx: &RequestContext, instance: Uuid) -> Client<'_> {
    let client_id = cx.client_id.as_deref().unwrap_or_default();
    Client { instance, client_id, session: &cx.session }
}

pub(crate) async fn get_telemetry_subscriptions(
    cx: RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let requested = request.client_instance_id;
    let instance = if requested.is_nil() { random_uuid(&cx) } else { requested };
    let subscription = client(&cx, instance).subscription(&cx.image());
    let now_ms = cx.broker.env.clock.now_ms();
    match cx.broker.telemetry.subscribe(instance, &subscription, now_ms) {
        Ok(subscription_id) => GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id,
            accepted_compression_types: CODECS.to_vec(),
            push_interval_ms: subscription.interval_ms,
            telemetry_max_bytes: MAX_BYTES,
            delta_temporality: true,
            requested_metrics: subscription.metrics.iter().map(Str::from).collect(),
            ..Default::default()
        },
        Err(error) => {
            GetTelemetrySubscriptionsResponse { error_code: cx.code(error), ..Default::default() }
        }
    }
}

pub(crate) async fn push_telemetry(
    cx: RequestContext,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let error_code = cx.code(push(&cx, &request).err().unwrap_or(ErrorCode::None));
    PushTelemetryResponse { error_code, ..Default::default() }
}

fn push(cx: &RequestContext, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
    let instance = request.client_instance_id;
    if is_reserved(instance) {
        return Err(ErrorCode::InvalidRequest);
    }
    let subscription = client(cx, instance).subscription(&cx.image());
    let now_ms = cx.broker.env.clock.now_ms();
    let (subscription_id, terminating) = (request.subscription_id, request.terminating);
    cx.broker.telemetry.push(instance, &subscription, subscription_id, terminating, now_ms)?;
    let codec = request.compression_type;
    if codec != UNCOMPRESSED && !CODECS.contains(&codec) {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    let bytes = request.metrics.len();
    if bytes > MAX_BYTES as usize {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    cx.broker.metrics.telemetry(bytes);
    let client = BASE64_URL_SAFE_NO_PAD.encode(instance);
    tracing::debug!(client, peer = %cx.session.peer.address, bytes, codec, "client metrics");
    Ok(())
}
