//! DescribeAcls, CreateAcls and DeleteAcls. ACLs are enforced by
//! [`Session::authorize`](crate::session::Session::authorize).

use std::collections::BTreeMap;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::access::{
    check_cidr_support, AccessCommand, AccessReply, Acl, AclFilter,
};
use headrace_wire::messages::create_acls::{AclCreation, AclCreationResult};
use headrace_wire::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use headrace_wire::messages::describe_acls::{AclDescription, DescribeAclsResource};
use headrace_wire::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use headrace_wire::{ErrorCode, Str};

use super::access;
use crate::context::RequestContext;
use crate::error::{wire_code, ApiError};

fn text(name: &Option<Str>) -> Option<String> {
    name.as_ref().map(|name| name.to_string())
}

pub(crate) async fn describe_acls(
    cx: RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: text(&request.resource_name_filter),
        pattern_type: request.pattern_type_filter,
        principal: text(&request.principal_filter),
        host: text(&request.host_filter),
        operation: request.operation,
        permission: request.permission_type,
    };
    let allowed = cx.authorize(Operation::Describe, Resource::Cluster).map_err(ApiError::from);
    if let Err(error) = allowed.and_then(|()| check(&filter)) {
        return DescribeAclsResponse {
            error_code: cx.code(error.code),
            error_message: error.text(),
            ..Default::default()
        };
    }
    let mut resources: BTreeMap<(i8, String, i8), Vec<AclDescription>> = BTreeMap::new();
    let image = cx.image();
    for acl in image.acls().iter().filter(|acl| acl.is_for_kafka() && filter.matches(acl)) {
        let resource = (acl.resource_type, acl.resource_name.clone(), acl.pattern_type);
        resources.entry(resource).or_default().push(AclDescription {
            principal: Str::from(&acl.principal),
            host: Str::from(&acl.host),
            operation: acl.operation,
            permission_type: acl.permission,
        });
    }
    let resources = resources.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        DescribeAclsResource { resource_type, resource_name: Str::from(name), pattern_type, acls }
    });
    DescribeAclsResponse { resources: resources.collect(), ..Default::default() }
}

fn check(filter: &AclFilter) -> Result<(), ApiError> {
    filter.check().map_err(|error| ApiError::new(wire_code(error.code), error.message))
}

pub(crate) fn acl_of(creation: &AclCreation) -> Acl {
    Acl {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: creation.operation,
        permission: creation.permission_type,
    }
}

pub(crate) async fn create_acls(
    cx: RequestContext,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let acls: Vec<Acl> = request.creations.iter().map(acl_of).collect();
    let count = acls.len();
    let outcomes = match check_creation(&cx, &acls) {
        Ok(()) => access::submit_batch(&cx, AccessCommand::CreateAcls(acls), count).await,
        Err(ApiError { code, message }) => {
            (0..count).map(|_| Err(ApiError { code, message: message.clone() })).collect()
        }
    };
    let result = |outcome: Result<(), ApiError>| {
        let error = outcome.err();
        AclCreationResult {
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            error_message: error.and_then(|error| error.text()),
        }
    };
    let results = outcomes.into_iter().map(result).collect();
    CreateAclsResponse { results, ..Default::default() }
}

fn check_creation(cx: &RequestContext, acls: &[Acl]) -> Result<(), ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    let supported = check_cidr_support(cx.image().feature_level(), acls);
    supported.map_err(|error| ApiError::new(wire_code(error.code), error.message))
}

pub(crate) async fn delete_acls(
    cx: RequestContext,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let filter = |filter: &DeleteAclsFilter| AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: text(&filter.resource_name_filter),
        pattern_type: filter.pattern_type_filter,
        principal: text(&filter.principal_filter),
        host: text(&filter.host_filter),
        operation: filter.operation,
        permission: filter.permission_type,
    };
    let filters: Vec<AclFilter> = request.filters.iter().map(filter).collect();
    let checks: Vec<Result<(), ApiError>> = filters.iter().map(check).collect();
    let valid = filters.into_iter().zip(&checks).filter(|(_, check)| check.is_ok());
    let valid: Vec<AclFilter> = valid.map(|(filter, _)| filter).collect();
    let mut deleted = match delete(&cx, valid).await {
        Ok(deleted) => deleted.into_iter(),
        Err(error) => {
            let failed = |_: &DeleteAclsFilter| DeleteAclsFilterResult {
                error_code: cx.code(error.code),
                error_message: error.text(),
                ..Default::default()
            };
            let filter_results = request.filters.iter().map(failed).collect();
            return DeleteAclsResponse { filter_results, ..Default::default() };
        }
    };
    let result = |check: Result<(), ApiError>| match check {
        Ok(()) => DeleteAclsFilterResult {
            matching_acls: deleted.next().unwrap_or_default().into_iter().map(matching).collect(),
            ..Default::default()
        },
        Err(error) => DeleteAclsFilterResult {
            error_code: cx.code(error.code),
            error_message: error.text(),
            ..Default::default()
        },
    };
    let filter_results = checks.into_iter().map(result).collect();
    DeleteAclsResponse { filter_results, ..Default::default() }
}

/// Returns the deleted ACLs per filter. ACLs with non-Kafka resource types are kept.
async fn delete(cx: &RequestContext, filters: Vec<AclFilter>) -> Result<Vec<Vec<Acl>>, ApiError> {
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    let filters: Vec<Vec<AclFilter>> = filters.into_iter().map(AclFilter::for_kafka).collect();
    let counts: Vec<usize> = filters.iter().map(Vec::len).collect();
    let expanded = filters.into_iter().flatten().collect();
    match access::submit(cx, AccessCommand::DeleteAcls(expanded)).await? {
        AccessReply::Deleted(deleted) => {
            let mut deleted = deleted.into_iter();
            let per_filter = |count| deleted.by_ref().take(count).flatten().collect();
            Ok(counts.into_iter().map(per_filter).collect())
        }
        AccessReply::Results(_) => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn matching(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl {
        resource_type: acl.resource_type,
        resource_name: Str::from(acl.resource_name),
        pattern_type: acl.pattern_type,
        principal: Str::from(acl.principal),
        host: Str::from(acl.host),
        operation: acl.operation,
        permission_type: acl.permission,
        ..Default::default()
    }
}
