//! Measures each thread's memory use in the allocator. This catches an allocation for a forged
//! length, even if the operating system never maps its pages.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

thread_local! {
    static CURRENT: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

/// The system allocator with a counter for each thread.
pub(crate) struct CountingAllocator;

/// Runs `work` and returns this thread's peak additional memory use, in bytes.
pub(crate) fn peak_usage(work: impl FnOnce()) -> usize {
    let before = CURRENT.get();
    PEAK.set(before);
    work();
    PEAK.get() - before
}

fn record_alloc(bytes: usize) {
    // A thread that is exiting has no counter any more, and only frees memory.
    let _ended = CURRENT.try_with(|current| {
        current.set(current.get().wrapping_add(bytes));
        PEAK.set(PEAK.get().max(current.get()));
    });
}

/// Records a deallocation. It saturates at zero, because another thread may have allocated the
/// memory.
fn record_free(bytes: usize) {
    let _ended = CURRENT.try_with(|current| current.set(current.get().saturating_sub(bytes)));
}

// SAFETY: All calls are forwarded to the system allocator, and the counting doesn't allocate.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record_alloc(layout.size());
        // SAFETY: The caller upholds the contract of `GlobalAlloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record_alloc(layout.size());
        // SAFETY: The caller upholds the contract of `GlobalAlloc`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        record_free(layout.size());
        // SAFETY: The caller upholds the contract of `GlobalAlloc`.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record_alloc(size);
        record_free(layout.size());
        // SAFETY: The caller upholds the contract of `GlobalAlloc`.
        unsafe { System.realloc(pointer, layout, size) }
    }
}
