//! DescribeLinks, which only the links of other Headrace clusters send.

use headrace_access::{Operation, Resource};
use headrace_links::exports;
use headrace_wire::messages::{DescribeLinksRequest, DescribeLinksResponse};
use headrace_wire::ErrorCode;

use crate::context::RequestContext;
use crate::error::controller_error;

pub(crate) async fn describe_links(
    cx: RequestContext,
    request: DescribeLinksRequest,
) -> DescribeLinksResponse {
    let document = async {
        cx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
        // The documents contain ACLs.
        cx.authorize(Operation::Describe, Resource::Cluster)?;
        exports::prepare(cx.node(), request.section).await.map_err(|e| controller_error(e).code)?;
        exports::document(&cx.image(), request.section).ok_or(ErrorCode::InvalidRequest)
    };
    match document.await {
        Ok(document) => DescribeLinksResponse { error_code: 0, document: document.into() },
        Err(code) => DescribeLinksResponse { error_code: cx.code(code), ..Default::default() },
    }
}
