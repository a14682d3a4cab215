//! Failures of a link. Their messages never contain credentials.

use std::future::Future;
use std::time::Duration;

use headrace_cluster::PartitionError;
use headrace_wire::ErrorCode;

const BACKOFF: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The request was not executed.
    #[error("{0}")]
    NotSent(String),
    /// The request may have been executed.
    #[error("{0}")]
    Unknown(String),
    #[error("the source responded with {}{}", .0.name(), hint(*.0))]
    Rejected(ErrorCode),
    /// Continuing would make the logs differ, so an operator has to decide.
    #[error("{0}")]
    Fatal(String),
    #[error("cannot access the local partition: {0}")]
    Local(#[from] PartitionError),
}

impl LinkError {
    /// Returns whether the source would reject the request again.
    pub(crate) fn is_permanent(&self) -> bool {
        matches!(self, LinkError::Rejected(code) if !code.retriable())
    }
}

pub type Result<T> = std::result::Result<T, LinkError>;

fn hint(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed => "; grant the link's user access there",
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            "; the topic may have been deleted there"
        }
        _ => "",
    }
}

pub(crate) fn error_code(code: i16) -> ErrorCode {
    ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Converts the error code of a response.
pub(crate) fn check(code: i16) -> Result<()> {
    match error_code(code) {
        ErrorCode::None => Ok(()),
        code => Err(LinkError::Rejected(code)),
    }
}

/// Returns the entry of a response to a request for a single item.
pub(crate) fn single<T>(items: impl IntoIterator<Item = T>) -> Result<T> {
    items.into_iter().next().ok_or_else(incomplete)
}

pub(crate) fn incomplete() -> LinkError {
    LinkError::Unknown("the source's response is incomplete".to_owned())
}

/// Repeats an attempt until it succeeds.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> T {
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(_) => tokio::time::sleep(BACKOFF).await,
        }
    }
}

/// Repeats an attempt for as long as the election of a leader can take.
pub(crate) async fn retry_briefly<T, F: Future<Output = Result<T>>>(
    attempt: impl Fn() -> F,
) -> Result<T> {
    const PATIENCE: Duration = Duration::from_secs(10);
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        match attempt().await {
            Err(_) if tokio::time::Instant::now() < deadline => tokio::time::sleep(BACKOFF).await,
            result => return result,
        }
    }
}
