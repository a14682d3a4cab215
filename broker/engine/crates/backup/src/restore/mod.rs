//! Restores a topic or a cluster. The source is only read, so it may still be running.
//!
//! A restore creates topics that carry their plan. Each partition's leader then appends the
//! uploaded batches at their old offsets, and clients are admitted once all partitions have
//! finished.

mod copy;
mod create;
mod offsets;
mod operation;
mod plan;
mod reader;
mod report;
mod slots;
mod source;
mod verify;

use crate::error::Result;
use crate::service::Service;
pub(crate) use copy::run;
pub(crate) use offsets::import_offsets;
pub(crate) use operation::{progress, start, supervise};
pub use report::{
    BackupChoice, History, RestoreReport, RestoreRequest, RestoredTopicReport, TopicChoice,
    TopicSelection,
};
use source::{Purpose, Source};
pub(crate) use verify::verify;
pub use verify::{VerifyProgress, VerifyRequest};

pub(crate) async fn history(service: &Service, choice: BackupChoice) -> Result<History> {
    let image = service.current_image().await?;
    let source = Source::open(service, &image, &choice, Purpose::Inspection, true).await?;
    let points_ms = source.points().await?.into_iter().map(|(_, time_ms)| time_ms).collect();
    Ok(History { url: source.url, cluster_uuid: source.cluster, points_ms })
}
