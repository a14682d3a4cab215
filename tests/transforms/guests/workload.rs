//! Holds `MIB` mebibytes of memory and writes each record `COPIES` times.
//! The value `bad` returns an error and `panic` panics.

use redpanda_transform_sdk::{on_record_written, BorrowedRecord, RecordWriter, WriteEvent};

fn variable(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

fn main() {
    let copies = variable("COPIES", 1);
    let held: Vec<Vec<u8>> = (0..variable("MIB", 0)).map(|_| Vec::with_capacity(1 << 20)).collect();
    // Printing an address keeps the allocations from being optimized away.
    println!("{:p}", held.as_ptr());
    on_record_written(|event: WriteEvent, writer: &mut RecordWriter| -> anyhow::Result<()> {
        let value = event.record.value();
        anyhow::ensure!(value != Some(b"bad"), "bad record");
        assert!(value != Some(b"panic"));
        for _ in 0..copies {
            writer.write(BorrowedRecord::new(event.record.key(), value))?;
        }
        Ok(())
    })
}
