//! Overrides libc's `clock_gettime`, so that the program and all its libraries read a simulated wall clock.

use std::ffi::{c_char, c_int, c_long, c_void};
use std::sync::OnceLock;
use std::time::Duration;

/// The id of the wall clock. Source: Linux's `time.h`.
const CLOCK_REALTIME: c_int = 0;
/// Makes `dlsym` find the definition that this program overrides. Source: `dlfcn.h`.
const RTLD_NEXT: *mut c_void = std::ptr::without_provenance_mut(usize::MAX);

static WALL_CLOCK: OnceLock<fn() -> Duration> = OnceLock::new();

#[repr(C)]
struct Timespec {
    seconds: c_long,
    nanos: c_long,
}

type ClockGettime = unsafe extern "C" fn(c_int, *mut Timespec) -> c_int;

unsafe extern "C" {
    /// The declared result fits only the symbol `clock_gettime`.
    fn dlsym(handle: *mut c_void, name: *const c_char) -> Option<ClockGettime>;
}

/// From the first call on, `read` gives the time since 1970. All other clocks stay real.
pub fn set_wall_clock(read: fn() -> Duration) {
    WALL_CLOCK.get_or_init(|| read);
}

/// Replaces libc's function: it writes the time of `clock` to `time`, and returns 0 on success.
///
/// # Safety
///
/// `time` must be valid for a write.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Timespec) -> c_int {
    static REAL: OnceLock<Option<ClockGettime>> = OnceLock::new();
    if let Some(read) = WALL_CLOCK.get().filter(|_| clock == CLOCK_REALTIME) {
        let now = read();
        let (seconds, nanos) = (now.as_secs() as c_long, now.subsec_nanos() as c_long);
        // SAFETY: The caller guarantees that the pointer is valid, as for libc's function.
        unsafe { time.write(Timespec { seconds, nanos }) };
        return 0;
    }
    // SAFETY: The name is a C string, and libc's function of this name has the declared type.
    let real = REAL.get_or_init(|| unsafe { dlsym(RTLD_NEXT, c"clock_gettime".as_ptr()) });
    // SAFETY: libc's function has the same requirements as this one.
    real.map_or(-1, |real| unsafe { real(clock, time) })
}
