//! Returns free memory to the operating system after a burst.
//!
//! The allocator keeps most of what the program frees, for example the old state after a large
//! restore. Therefore a task watches the size of the process. When the process has grown much
//! larger than the memory that it needed before, the task makes the allocator return free pages.
//!
//! # Decisions
//!
//! - **The program uses the system's allocator.** mimalloc used more memory when idle, and neither
//!   mimalloc nor jemalloc saved a measurable amount of processor time.

mod release;

pub use release::release_after_bursts;
