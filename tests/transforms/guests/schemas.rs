//! Looks up the latest schema of the subject that a record names, then fetches it again by ID.

use redpanda_transform_sdk::{on_record_written, BorrowedRecord, RecordWriter, WriteEvent};
use redpanda_transform_sdk_sr::SchemaRegistryClient;

fn main() {
    let registry = SchemaRegistryClient::new();
    on_record_written(|event: WriteEvent, writer: &mut RecordWriter| -> anyhow::Result<()> {
        let subject = std::str::from_utf8(event.record.value().unwrap_or_default())?;
        let latest = registry.lookup_latest_schema(subject)?;
        let by_id = registry.lookup_schema_by_id(latest.id())?;
        let text = format!("{:?} {:?} {}", latest.version(), by_id.format(), by_id.schema());
        writer.write(BorrowedRecord::new(event.record.key(), Some(text.as_bytes())))?;
        Ok(())
    })
}
