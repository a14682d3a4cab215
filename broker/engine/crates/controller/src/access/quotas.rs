//! Client quotas (KIP-546) for users, client IDs and IP addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{invalid, limit_exceeded, MAX_NAME_BYTES, MAX_STORED};
use crate::error::ControllerError;

pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
/// Cannot be combined with other entity types.
pub const IP: &str = "ip";

/// Entity names by entity type. `None` is the type's default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

pub type Quotas = BTreeMap<QuotaEntity, BTreeMap<String, Rate>>;

/// A finite `f64`, stored as bits so that it round-trips exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate(u64);

impl Rate {
    /// Returns `None` for NaN and infinity.
    pub fn new(value: f64) -> Option<Rate> {
        value.is_finite().then(|| Rate(value.to_bits()))
    }

    pub fn value(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// Changes to one entity, applied atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// Key and value; `None` removes the key.
    pub ops: Vec<(String, Option<Rate>)>,
}

/// Returns whether `key` takes integers, or `None` if it is not a quota of this entity type.
fn is_integer_quota(entity: &QuotaEntity, key: &str) -> Option<bool> {
    match (entity.contains_key(IP), key) {
        (true, "connection_creation_rate") => Some(true),
        (false, "producer_byte_rate" | "consumer_byte_rate") => Some(true),
        (false, "request_percentage" | "controller_mutation_rate") => Some(false),
        _ => None,
    }
}

fn check_entity(entity: &QuotaEntity) -> Result<(), ControllerError> {
    if entity.is_empty() {
        return Err(invalid("the quota entity must not be empty"));
    }
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&kind.as_str()) {
            return Err(invalid(format!("unknown quota entity type {kind:.40}")));
        }
        if name.as_ref().is_some_and(|name| name.is_empty() || name.len() > MAX_NAME_BYTES) {
            return Err(invalid(format!(
                "the {kind} name must be 1 to {MAX_NAME_BYTES} bytes long"
            )));
        }
    }
    let Some(address) = entity.get(IP) else { return Ok(()) };
    if entity.len() > 1 {
        return Err(invalid("an ip entity cannot be combined with user or client-id"));
    }
    match address {
        // Host names are not resolved, because every node must reach the same result.
        Some(address) if address.parse::<IpAddr>().is_err() => {
            Err(invalid(format!("{address:.80} is not an IP address")))
        }
        _ => Ok(()),
    }
}

fn apply_change(
    current: Option<&BTreeMap<String, Rate>>,
    change: &QuotaChange,
) -> Result<BTreeMap<String, Rate>, ControllerError> {
    check_entity(&change.entity)?;
    let mut next = current.cloned().unwrap_or_default();
    for (index, (key, value)) in change.ops.iter().enumerate() {
        if change.ops[..index].iter().any(|(earlier, _)| earlier == key) {
            return Err(invalid(format!("duplicate quota key {key:.80}")));
        }
        let Some(value) = value else {
            next.remove(key);
            continue;
        };
        match is_integer_quota(&change.entity, key) {
            None => return Err(invalid(format!("{key:.80} is not a valid quota for this entity"))),
            Some(_) if value.value() <= 0.0 => {
                return Err(invalid(format!("{key} must be greater than 0")));
            }
            Some(true) if value.value().fract() != 0.0 => {
                return Err(invalid(format!("{key} must be an integer")));
            }
            Some(_) => next.insert(key.clone(), *value),
        };
    }
    Ok(next)
}

/// Applies or validates quota changes.
pub(crate) fn alter_quotas(
    stored: &mut Quotas,
    changes: Vec<QuotaChange>,
    validate_only: bool,
) -> Vec<Option<ControllerError>> {
    let mut alter = |change: QuotaChange| -> Result<(), ControllerError> {
        let next = apply_change(stored.get(&change.entity), &change)?;
        let new = !stored.contains_key(&change.entity);
        if new && !next.is_empty() && stored.len() >= MAX_STORED {
            return Err(limit_exceeded());
        }
        if validate_only {
            return Ok(());
        }
        match next.is_empty() {
            true => stored.remove(&change.entity),
            false => stored.insert(change.entity, next),
        };
        Ok(())
    };
    changes.into_iter().map(|change| alter(change).err()).collect()
}
