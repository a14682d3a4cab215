//! Schema ID allocation. The counter lives here because the registry forgets deleted schemas, and a
//! reused ID would decode old records with the wrong schema.

use super::error::{reject, ControllerError, ErrorCode};
use super::{ControllerReply, State};

/// The feature level that introduced the schema registry.
const SINCE_LEVEL: i32 = 2;
const CONTEXTS_MAX: usize = 10_000;
const CONTEXT_BYTES_MAX: usize = 1_024;

impl State {
    /// Raises the counter to `highest_used` and, if `allocate` is set, allocates the next ID.
    pub(super) fn advance_schema_id(
        &mut self,
        context: String,
        highest_used: i32,
        allocate: bool,
    ) -> Result<ControllerReply, ControllerError> {
        if self.image.feature_level < SINCE_LEVEL {
            let reason = "schemas can be registered once all nodes run this release or later";
            return reject(ErrorCode::UNSUPPORTED_VERSION, reason);
        }
        let last =
            self.image.schema_ids.get(&context).copied().unwrap_or_default().max(highest_used);
        let is_new = !self.image.schema_ids.contains_key(&context);
        if context.len() > CONTEXT_BYTES_MAX
            || (is_new && self.image.schema_ids.len() >= CONTEXTS_MAX)
        {
            let reason = format!(
                "at most {CONTEXTS_MAX} contexts are allowed, with names of up to \
                 {CONTEXT_BYTES_MAX} bytes"
            );
            return reject(ErrorCode::POLICY_VIOLATION, reason);
        }
        let Some(id) = last.checked_add(i32::from(allocate)) else {
            return reject(ErrorCode::POLICY_VIOLATION, "schema IDs are exhausted");
        };
        std::sync::Arc::make_mut(&mut self.image.schema_ids).insert(context, id);
        Ok(ControllerReply::SchemaId(id))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ControllerCommand, FEATURE_LEVEL_MAX};
    use super::*;

    #[test]
    fn schema_ids_are_never_reused() {
        let mut state = State::new();
        let mut index = 0;
        let mut apply = |state: &mut State, command| {
            index += 1;
            state.apply(index, command)
        };
        let advance = |context: &str, highest_used, allocate| ControllerCommand::AdvanceSchemaId {
            context: context.to_owned(),
            highest_used,
            allocate,
        };
        apply(&mut state, advance(".", 0, true)).expect_err("the feature level is too low");
        apply(&mut state, ControllerCommand::SetFeatureLevel { level: FEATURE_LEVEL_MAX })
            .expect("an empty cluster");
        for (context, highest_used, allocate, id) in [
            (".", 0, true, 1),
            (".", 0, true, 2),
            (".", 7, false, 7),
            (".", 7, false, 7),
            (".", 3, true, 8),
            (".other", 0, true, 1),
            (".", 100, true, 101),
            (".", i32::MAX - 1, true, i32::MAX),
        ] {
            // The counter must survive a snapshot.
            state = State::restore(&state.snapshot()).expect("valid");
            let reply = apply(&mut state, advance(context, highest_used, allocate));
            assert_eq!(
                reply,
                Ok(ControllerReply::SchemaId(id)),
                "{context} {highest_used} {allocate}"
            );
        }
        apply(&mut state, advance(".", 0, true)).expect_err("IDs are exhausted");
    }
}
