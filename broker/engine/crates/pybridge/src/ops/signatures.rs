//! Describes the operations in JSON Schema, from which their Python methods are generated.

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{json, Map, Value};

use super::{Context, Outcome};

pub struct Signatures {
    arguments: SchemaGenerator,
    results: SchemaGenerator,
    operations: Map<String, Value>,
}

impl Signatures {
    pub fn new() -> Signatures {
        Signatures {
            arguments: SchemaSettings::draft2020_12().for_deserialize().into_generator(),
            results: SchemaSettings::draft2020_12().for_serialize().into_generator(),
            operations: Map::new(),
        }
    }

    pub fn add<A: JsonSchema, T: JsonSchema>(
        &mut self,
        name: &str,
        _: impl AsyncFn(&Context, A) -> Outcome<T>,
    ) {
        let arguments = A::json_schema(&mut self.arguments);
        let signature =
            json!({ "arguments": arguments, "result": self.results.subschema_for::<T>() });
        self.operations.insert(name.to_owned(), signature);
    }

    /// A type that is used in both directions gets its definition as a result, the stricter one.
    pub fn into_json(self) -> String {
        let mut definitions = self.arguments.definitions().clone();
        definitions.extend(self.results.definitions().clone());
        json!({ "$defs": definitions, "operations": self.operations }).to_string()
    }
}
