//! Submits ACL, credential, token and quota commands to the controller.

use headrace_cluster::controller::access::{AccessCommand, AccessReply};
use headrace_cluster::controller::{ControllerCommand, ControllerReply};
use headrace_wire::ErrorCode;

use crate::context::RequestContext;
use crate::error::{controller_error, wire_code, ApiError};

pub(super) async fn submit(
    cx: &RequestContext,
    command: AccessCommand,
) -> Result<AccessReply, ApiError> {
    match cx.node().controller_request(ControllerCommand::Access(command)).await {
        Ok(ControllerReply::Access(reply)) => Ok(reply),
        Ok(_) => Err(ErrorCode::UnknownServerError.into()),
        Err(error) => Err(controller_error(error)),
    }
}

/// Submits a command with `count` items and returns one result per item.
pub(super) async fn submit_batch(
    cx: &RequestContext,
    command: AccessCommand,
    count: usize,
) -> Vec<Result<(), ApiError>> {
    if count == 0 {
        return Vec::new();
    }
    let fail_all = |code: ErrorCode, message: Option<String>| {
        (0..count).map(|_| Err(ApiError { code, message: message.clone() })).collect()
    };
    match submit(cx, command).await {
        Ok(AccessReply::Results(results)) if results.len() == count => results
            .into_iter()
            .map(|error| match error {
                Some(error) => Err(ApiError::new(wire_code(error.code), error.message)),
                None => Ok(()),
            })
            .collect(),
        Ok(_) => fail_all(ErrorCode::UnknownServerError, None),
        Err(ApiError { code, message }) => fail_all(code, message),
    }
}
