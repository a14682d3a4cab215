//! InitProducerId (KIP-98): allocates an ID for an idempotent producer, or bumps the epoch of a
//! transactional ID and aborts its open transaction.

use headrace_access::{Operation, Resource};
use headrace_txn::{Producer, Request, Response};
use headrace_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};
use headrace_wire::ErrorCode;

use crate::context::RequestContext;
use crate::error::controller_error;

/// The first version in which a producer sends its current ID and epoch (KIP-360).
const CURRENT_EPOCH_SINCE: i16 = 3;
/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;
/// An absent producer ID or epoch.
const NONE: i64 = -1;

pub(crate) async fn init_producer_id(
    cx: RequestContext,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    match init(&cx, &request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: cx.code(error),
            producer_epoch: -1,
            ..Default::default()
        },
    }
}

async fn init(cx: &RequestContext, request: &InitProducerIdRequest) -> Result<Producer, ErrorCode> {
    let expected = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let expected = match cx.version >= CURRENT_EPOCH_SINCE {
        true if (expected.id == NONE) != (i64::from(expected.epoch) == NONE) => {
            return Err(ErrorCode::InvalidRequest);
        }
        true if expected.id != NONE => Some(expected),
        _ => None,
    };
    let Some(id) = &request.transactional_id else {
        // Without a transactional ID there is nothing to fence, so always allocate a new ID.
        // WRITE on any topic implies IDEMPOTENT_WRITE (KIP-679).
        if !cx.session.is_allowed_on_any_topic(Operation::Write) {
            cx.authorize(Operation::IdempotentWrite, Resource::Cluster)?;
        }
        return Ok(Producer { id: fresh_id(cx).await?, epoch: 0 });
    };
    if id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    cx.authorize(Operation::Write, Resource::TransactionalId(id))?;
    let build_request = |fresh_id| Request::Init {
        transactional_id: id.to_string(),
        timeout_ms: request.transaction_timeout_ms,
        expected,
        fresh_id,
    };
    match route_with_producer_id(cx, build_request).await? {
        Response::Producer(producer) => Ok(producer),
        Response::Rejected(ErrorCode::ProducerFenced) if cx.version < FENCED_SINCE => {
            Err(ErrorCode::InvalidProducerEpoch)
        }
        Response::Rejected(code) => Err(code),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// Sends a request to the local coordinator, retrying with a new producer ID if it needs one.
pub(super) async fn route_with_producer_id(
    cx: &RequestContext,
    build_request: impl Fn(Option<i64>) -> Request,
) -> Result<Response, ErrorCode> {
    match cx.broker.transactions.route(build_request(None)).await {
        Response::NeedsProducerId => {
            let id = fresh_id(cx).await?;
            Ok(cx.broker.transactions.route(build_request(Some(id))).await)
        }
        response => Ok(response),
    }
}

async fn fresh_id(cx: &RequestContext) -> Result<i64, ErrorCode> {
    let id = cx.broker.producer_ids.next(cx.node()).await;
    id.map_err(|error| match controller_error(error).code {
        // Clients retry on this error.
        ErrorCode::NotController => ErrorCode::CoordinatorLoadInProgress,
        other => other,
    })
}
