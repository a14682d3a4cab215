//! Measures heap use. Memory that the C codecs allocate is bounded only by the fuzzer's RSS limit.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The maximum ratio of a decoded element's size in memory to its encoded size.
const MAX_EXPANSION: usize = 64;
/// Covers error messages and the minimum capacity of collections.
const SLACK_BYTES: usize = 4 << 10;

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

thread_local! {
    static LIVE: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

fn record(freed: usize, allocated: usize) {
    let live = LIVE.get().saturating_sub(freed).saturating_add(allocated);
    LIVE.set(live);
    PEAK.set(PEAK.get().max(live));
}

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record(0, layout.size());
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        record(layout.size(), 0);
        // SAFETY: the caller upholds the `GlobalAlloc` contract.
        unsafe { System.dealloc(ptr, layout) }
    }
}

/// Returns the heap that decoding `input_bytes` may use.
pub fn proportional_to(input_bytes: usize) -> usize {
    MAX_EXPANSION * input_bytes + SLACK_BYTES
}

/// Runs `work` and panics if this thread's heap grew by more than `limit_bytes` at any time.
#[track_caller]
pub fn within<T>(limit_bytes: usize, work: impl FnOnce() -> T) -> T {
    let before = LIVE.get();
    let outer_peak = PEAK.replace(before);
    let result = work();
    let peak = PEAK.replace(outer_peak.max(PEAK.get())) - before;
    assert!(peak <= limit_bytes, "allocated {peak} bytes, the limit is {limit_bytes}");
    result
}

#[test]
#[should_panic(expected = "allocated 1001 bytes")]
fn memory_that_was_freed_again_is_counted() {
    within(1_000, || drop(std::hint::black_box(vec![1u8; 1_001])));
}
