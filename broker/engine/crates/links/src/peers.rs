//! Responds to the requests of other nodes' links.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::messages::{Request, FRAME_KEY};
use crate::registry::Registry;
use crate::{status, translation};

pub(crate) async fn handle(registry: &Registry, frame: &[u8]) -> Result<Bytes, String> {
    let body = frame.get(FRAME_KEY.len()..).unwrap_or_default();
    let response = match serde_json::from_slice(body).map_err(|error| error.to_string())? {
        Request::Translate { topic, offsets } => {
            let mut translated = BTreeMap::new();
            for (index, offset) in offsets {
                let translation = translation::respond(registry, (topic, index), offset).await;
                translated.insert(index, translation.map_err(|error| error.to_string())?);
            }
            serde_json::to_vec(&translated)
        }
        Request::Backlog { link } => serde_json::to_vec(&status::backlogs(registry, &link)),
    };
    response.map(Bytes::from).map_err(|error| error.to_string())
}
