//! Operations on quotas.

use std::collections::BTreeMap;

use headrace_cluster::controller::access::{AccessCommand, QuotaChange, QuotaEntity, Rate};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::controller::alter_access;
use super::views::NoArgs;
use super::{to_json, Context, Outcome};
use crate::errors::{Code, Failure};

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// Names by entity type (`user`, `client-id`, `ip`); null is the default entity.
    entity: QuotaEntity,
    /// Null removes a quota.
    values: BTreeMap<String, Option<f64>>,
}

pub async fn quotas(context: &Context, _: NoArgs) -> Outcome<Vec<Quota>> {
    let image = context.node.image();
    let quotas = image.quotas().iter().map(|(entity, values)| Quota {
        entity: entity.clone(),
        values: values.iter().map(|(key, rate)| (key.clone(), Some(rate.value()))).collect(),
    });
    to_json(&quotas.collect::<Vec<_>>())
}

/// Changes the given quotas and leaves the others unchanged.
pub async fn set_quotas(context: &Context, quota: Quota) -> Outcome {
    let rate = |value: f64| {
        let message = format!("invalid quota value {value}");
        Rate::new(value).ok_or_else(|| Failure::new(Code::InvalidArgument, message))
    };
    let ops = quota.values.into_iter().map(|(key, value)| Ok((key, value.map(rate).transpose()?)));
    let ops = ops.collect::<Result<Vec<_>, Failure>>()?;
    let changes = vec![QuotaChange { entity: quota.entity, ops }];
    let command = AccessCommand::AlterQuotas { changes, validate_only: false };
    alter_access(context, command).await
}
