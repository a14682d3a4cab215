//! JSON code for the large types that other crates embed in their messages.
//!
//! A derived implementation is compiled again in each crate that uses it. With
//! `#[serde(with = "json")]`, a field has the same text and uses the code in this crate.

use serde::{de, ser, Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{to_raw_value, RawValue};

use crate::command::NodeRegistration;
use crate::{ControllerCommand, ControllerError, ControllerReply};

pub trait Json: Sized {
    fn to_json(&self) -> serde_json::Result<Box<RawValue>>;
    fn from_json(json: &RawValue) -> serde_json::Result<Self>;
}

macro_rules! compile {
    ($($type:ty),*) => {$(
        impl Json for $type {
            #[inline(never)]
            fn to_json(&self) -> serde_json::Result<Box<RawValue>> {
                to_raw_value(self)
            }

            #[inline(never)]
            fn from_json(json: &RawValue) -> serde_json::Result<Self> {
                // `from_str` would be another deserializer than that of snapshots.
                serde_json::from_slice(json.get().as_bytes())
            }
        }
    )*};
}

compile!(Box<ControllerCommand>, Box<NodeRegistration>, Result<ControllerReply, ControllerError>);

/// # Errors
/// Those of the serializer, which must be `serde_json`'s.
pub fn serialize<S: Serializer>(value: &impl Json, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_json().map_err(ser::Error::custom)?.serialize(serializer)
}

/// # Errors
/// Fails unless the deserializer reads a valid `T` from JSON text in memory.
pub fn deserialize<'de, T: Json, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_json(<&RawValue>::deserialize(deserializer)?).map_err(de::Error::custom)
}
