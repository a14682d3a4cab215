//! DescribeClientQuotas and AlterClientQuotas (KIP-546).

use std::collections::BTreeMap;

use headrace_access::{Operation, Resource};
use headrace_cluster::controller::access::{
    AccessCommand, QuotaChange, QuotaEntity, Rate, CLIENT_ID, IP, USER,
};
use headrace_wire::messages::alter_client_quotas as alter;
use headrace_wire::messages::describe_client_quotas::{
    ComponentData, EntityData, EntryData, ValueData,
};
use headrace_wire::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use headrace_wire::{ErrorCode, Str};

use super::access;
use crate::context::RequestContext;
use crate::error::ApiError;

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

/// A filter on one component of a quota entity.
enum ComponentFilter {
    Named(Option<String>),
    Any,
}

type Filter = BTreeMap<String, ComponentFilter>;

pub(crate) async fn describe_client_quotas(
    cx: RequestContext,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let allowed = cx.authorize(Operation::DescribeConfigs, Resource::Cluster);
    let filter = match allowed.map_err(ApiError::from).and_then(|()| filter(&request.components)) {
        Ok(filter) => filter,
        Err(error) => {
            return DescribeClientQuotasResponse {
                error_code: cx.code(error.code),
                error_message: error.text(),
                entries: None,
                ..Default::default()
            }
        }
    };
    let image = cx.image();
    let matching =
        image.quotas().iter().filter(|(entity, _)| matches(&filter, request.strict, entity));
    let entries = matching.map(|(entity, values)| entry(entity, values)).collect();
    DescribeClientQuotasResponse { entries: Some(entries), ..Default::default() }
}

fn filter(components: &[ComponentData]) -> Result<Filter, ApiError> {
    let invalid = |reason: String| Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    let mut filter = Filter::new();
    for component in components {
        let kind = &*component.entity_type;
        if kind.is_empty() {
            return invalid("a filter component has an empty entity type".to_owned());
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            let reason = format!("unsupported quota entity type {kind:.40}");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, reason));
        }
        let part = match (component.match_type, &component.r#match) {
            (EXACT, Some(name)) => ComponentFilter::Named(Some(name.to_string())),
            (DEFAULT, None) => ComponentFilter::Named(None),
            (SPECIFIED, None) => ComponentFilter::Any,
            (EXACT..=SPECIFIED, _) => {
                return invalid(format!(
                    "{kind}: a name is required for an exact match and not allowed otherwise"
                ))
            }
            (other, _) => return invalid(format!("unknown match type {other}")),
        };
        if filter.insert(kind.to_owned(), part).is_some() {
            return invalid(format!("{kind} appears more than once in the filter"));
        }
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return invalid("ip cannot be combined with user or client-id".to_owned());
    }
    Ok(filter)
}

fn matches(filter: &Filter, strict: bool, entity: &QuotaEntity) -> bool {
    let component_matches =
        |(kind, part): (&String, &ComponentFilter)| match (entity.get(kind), part) {
            (Some(name), ComponentFilter::Named(requested)) => name == requested,
            (name, ComponentFilter::Any) => name.is_some(),
            (None, ComponentFilter::Named(_)) => false,
        };
    filter.iter().all(component_matches) && (!strict || entity.len() == filter.len())
}

fn entry(entity: &QuotaEntity, values: &BTreeMap<String, Rate>) -> EntryData {
    let part = |(kind, name): (&String, &Option<String>)| EntityData {
        entity_type: Str::from(kind),
        entity_name: name.as_ref().map(Str::from),
    };
    let value =
        |(key, rate): (&String, &Rate)| ValueData { key: Str::from(key), value: rate.value() };
    EntryData {
        entity: entity.iter().map(part).collect(),
        values: values.iter().map(value).collect(),
    }
}

pub(crate) async fn alter_client_quotas(
    cx: RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let allowed = cx.authorize(Operation::AlterConfigs, Resource::Cluster);
    let changes: Vec<Result<QuotaChange, ApiError>> = request
        .entries
        .iter()
        .map(|entry| allowed.map_err(ApiError::from).and_then(|()| change(entry)))
        .collect();
    let valid: Vec<QuotaChange> = changes.iter().filter_map(|c| c.as_ref().ok()).cloned().collect();
    let count = valid.len();
    let command =
        AccessCommand::AlterQuotas { changes: valid, validate_only: request.validate_only };
    let mut outcomes = access::submit_batch(&cx, command, count).await.into_iter();
    let result = |(requested, change): (&alter::EntryData, Result<QuotaChange, ApiError>)| {
        let outcome = change.and_then(|_| outcomes.next().unwrap_or(Ok(())));
        let error = outcome.err();
        let part = |part: &alter::EntityData| alter::AlterClientQuotasResponseEntityData {
            entity_type: part.entity_type.clone(),
            entity_name: part.entity_name.clone(),
        };
        alter::AlterClientQuotasResponseEntryData {
            error_code: error.as_ref().map_or(0, |error| cx.code(error.code)),
            error_message: error.and_then(|error| error.text()),
            entity: requested.entity.iter().map(part).collect(),
        }
    };
    let entries = request.entries.iter().zip(changes).map(result).collect();
    AlterClientQuotasResponse { entries, ..Default::default() }
}

fn change(entry: &alter::EntryData) -> Result<QuotaChange, ApiError> {
    let invalid = |reason: String| Err(ApiError::new(ErrorCode::InvalidRequest, reason));
    let mut entity = QuotaEntity::new();
    for part in &entry.entity {
        let name = part.entity_name.as_ref().map(|name| name.to_string());
        if entity.insert(part.entity_type.to_string(), name).is_some() {
            return invalid(format!("{:.40} appears twice in the entity", &*part.entity_type));
        }
    }
    let mut ops = Vec::with_capacity(entry.ops.len());
    for op in &entry.ops {
        let rate = Rate::new(op.value).filter(|_| !op.remove);
        if rate.is_none() && !op.remove {
            return invalid(format!("{:.80} must be a finite number", &*op.key));
        }
        ops.push((op.key.to_string(), rate));
    }
    Ok(QuotaChange { entity, ops })
}
