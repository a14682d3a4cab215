//! Closes removed files in the background.
//!
//! Removing an open file only changes its directory. Its pages and blocks are freed by the last
//! close, which takes hundreds of milliseconds for a large segment and can happen on any thread.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::mpsc::{sync_channel, SyncSender};
use std::sync::LazyLock;

/// Smaller files are closed immediately.
const MIN_BYTES: u64 = 1 << 20;
/// Beyond this backlog the caller closes the file, so that disk space is not held without limit.
const MAX_QUEUED: usize = 1024;

static QUEUE: LazyLock<SyncSender<File>> = LazyLock::new(|| {
    let (queue, files) = sync_channel(MAX_QUEUED);
    // Without the thread, sending fails and the caller closes the file.
    let _ = std::thread::Builder::new()
        .name("closer".into())
        .spawn(|| files.into_iter().for_each(drop));
    queue
});

pub(crate) fn close(file: File) {
    if file.metadata().is_ok_and(|file| file.nlink() == 0 && file.len() >= MIN_BYTES) {
        let _ = QUEUE.try_send(file);
    }
}
