//! Returns freed memory to the operating system. This is a crate of its own because the call to the
//! C library is `unsafe`, which the other crates forbid.

/// Makes the allocator return its free pages to the operating system. Does nothing if the allocator
/// has no function for this.
///
/// Other threads that allocate memory may have to wait meanwhile.
pub fn release() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: the function takes no pointer, and locks what it changes.
    unsafe {
        libc::malloc_trim(0);
    }
}
