//! Sends commands to the controller and checks the type of the reply.

use headrace_cluster::controller::access::{AccessCommand, AccessReply};
use headrace_cluster::controller::{ControllerCommand, ControllerError, ControllerReply};

use super::{done, Context, Outcome};
use crate::errors::{Code, Failure};

/// Returns the error for a reply that does not match its command.
pub fn unexpected(reply: &ControllerReply) -> Failure {
    Failure::new(Code::Internal, format!("unexpected controller reply: {reply:?}"))
}

pub fn first_error(results: impl IntoIterator<Item = Option<ControllerError>>) -> Outcome {
    results.into_iter().flatten().next().map_or_else(done, |error| Err(error.into()))
}

/// Sends a command whose reply carries no data, and fails if any part of it was rejected.
pub async fn execute(context: &Context, command: ControllerCommand) -> Outcome {
    match context.node.controller_request(command).await? {
        ControllerReply::Done => done(),
        ControllerReply::Access(AccessReply::Results(results)) => first_error(results),
        ControllerReply::Configs(results) => first_error(results.into_iter().map(|r| r.error)),
        other => Err(unexpected(&other)),
    }
}

pub async fn alter_access(context: &Context, command: AccessCommand) -> Outcome {
    execute(context, ControllerCommand::Access(command)).await
}
