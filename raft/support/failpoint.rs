//! Failpoints: named points in the code at which a test can inject an error, a delay or a crash.
//!
//! Without the feature `failpoints`, the macro `failpoint!` compiles to nothing. The Raft node and the
//! application each have a table of their points; a test compares the tables with the code.

#[cfg(feature = "failpoints")]
#[doc(hidden)]
pub use fail;

/// A failpoint. Its name has the form `module.operation.when`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The name by which a test sets the failpoint.
    pub name: &'static str,
    /// Whether the failpoint can return an error (`error`, `return(text)`). Every failpoint can
    /// wait or crash.
    pub fails: bool,
}

/// A failpoint that can wait or crash.
#[must_use]
pub const fn stops(name: &'static str) -> Point {
    Point { name, fails: false }
}

/// A failpoint that can also return an error.
#[must_use]
pub const fn fails(name: &'static str) -> Point {
    Point { name, fails: true }
}

/// A failpoint. `failpoint!(name)` can wait or crash; `failpoint!(name, error)` can also return
/// `Err(error(text))` from the surrounding function.
#[cfg(feature = "failpoints")]
#[macro_export]
macro_rules! failpoint {
    ($name:literal) => {
        $crate::failpoint::fail::fail_point!($name)
    };
    ($name:literal, $error:expr) => {
        $crate::failpoint::fail::fail_point!($name, |text: Option<String>| {
            Err($error(text.unwrap_or_default()))
        })
    };
}

/// A failpoint, which does nothing in this build, because the feature `failpoints` is off.
#[cfg(not(feature = "failpoints"))]
#[macro_export]
macro_rules! failpoint {
    ($name:literal $(, $error:expr)?) => {};
}

/// Sets the actions of the failpoint `name`, which must be one of `points`. `actions` has the
/// syntax of the crate `fail` (`sleep(ms)`, `pause`, `panic`, `return(text)`, `off`, and chains and
/// counts of these). `error` is short for `return(injected)`. `abort` ends the process at this
/// failpoint. `abort(n)` does the same when the process reaches the failpoint for the nth time.
///
/// # Errors
///
/// There is no such failpoint, it can't return errors, or the syntax is wrong.
#[cfg(feature = "failpoints")]
pub fn set(points: &[Point], name: &str, actions: &str) -> Result<(), String> {
    let point = points.iter().find(|point| point.name == name);
    let point = point.ok_or_else(|| format!("there is no failpoint {name:?}"))?;
    let actions = actions.trim();
    if let Some(nth) = abort_count(actions)? {
        let passed = std::sync::atomic::AtomicU64::new(0);
        return fail::cfg_callback(name, move || {
            if passed.fetch_add(1, std::sync::atomic::Ordering::SeqCst) + 1 >= nth {
                std::process::abort();
            }
        });
    }
    let actions = if actions == "error" { "return(injected)" } else { actions };
    if actions.contains("return") && !point.fails {
        return Err(format!("failpoint {name:?} can't return an error"));
    }
    fail::cfg(name, actions)
}

/// How often the process has to reach the failpoint until `abort` or `abort(n)` ends the process;
/// `None` for other actions.
#[cfg(feature = "failpoints")]
fn abort_count(actions: &str) -> Result<Option<u64>, String> {
    let Some(rest) = actions.strip_prefix("abort") else { return Ok(None) };
    if rest.is_empty() {
        return Ok(Some(1));
    }
    let count = rest.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let count = count.and_then(|count| count.parse().ok());
    count.map(Some).ok_or_else(|| format!("{actions:?} is not abort or abort(n)"))
}
