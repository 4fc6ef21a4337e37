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
//! - **The code is unmapped once after the start.** Most code that an idle server has touched never runs
//!   again. Ordering the functions for the linker would need a list of symbols that each build outdates.

mod release;

pub use release::release_after_bursts;
