//! Returns unused memory to the operating system. This is a crate of its own because the calls to the
//! C library are `unsafe`, which the other crates forbid.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod code;

/// Takes the program's code and constants out of this process's resident memory.
///
/// The pages stay in the kernel's cache, from where the process gets back those that it uses again. The
/// others no longer count for it, and the kernel can drop them like any cached file.
pub fn release_code() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    code::release();
}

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
