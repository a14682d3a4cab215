//! Reads the documents that another Headrace cluster exports.

use headrace_wire::messages::DescribeLinksRequest;
use headrace_wire::ErrorCode;

use crate::error::{check, LinkError, Result};
use crate::exports::Document;
use crate::legacy;
use crate::source::Source;

/// Returns `None` if the source is another product, or denies access.
pub(crate) async fn read<D: Document>(source: &Source) -> Result<Option<D>> {
    let response = source.send_any(&DescribeLinksRequest { section: D::SECTION }).await;
    let text = match response.and_then(|r| check(r.error_code).map(|()| r.document)) {
        Err(LinkError::Rejected(ErrorCode::UnsupportedVersion)) => {
            legacy::import(source, D::LEGACY_KEY).await?.into()
        }
        Err(LinkError::Rejected(ErrorCode::ClusterAuthorizationFailed)) => return Ok(None),
        document => document?,
    };
    let invalid = |error| LinkError::Unknown(format!("the source's response is invalid: {error}"));
    (!text.is_empty()).then(|| serde_json::from_slice(&text).map_err(invalid)).transpose()
}
