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

/// Why a failpoint can't be set.
#[cfg(feature = "failpoints")]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FailpointError {
    /// No failpoint has this name.
    #[error("there is no failpoint {0:?}")]
    Unknown(String),
    /// The failpoint with this name can only stop or delay the process.
    #[error("failpoint {0:?} can't return an error")]
    Infallible(String),
    /// The actions can't be parsed. The text says why.
    #[error("{0}")]
    Syntax(String),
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
pub fn set(points: &[Point], name: &str, actions: &str) -> Result<(), FailpointError> {
    let point = points.iter().find(|point| point.name == name);
    let point = point.ok_or_else(|| FailpointError::Unknown(name.to_owned()))?;
    let actions = actions.trim();
    if let Some(nth) = abort_count(actions).map_err(FailpointError::Syntax)? {
        let passed = std::sync::atomic::AtomicU64::new(0);
        return fail::cfg_callback(name, move || {
            if passed.fetch_add(1, std::sync::atomic::Ordering::SeqCst) + 1 >= nth {
                std::process::abort();
            }
        })
        .map_err(FailpointError::Syntax);
    }
    let actions = if actions == "error" { "return(injected)" } else { actions };
    if actions.contains("return") && !point.fails {
        return Err(FailpointError::Infallible(name.to_owned()));
    }
    fail::cfg(name, actions).map_err(FailpointError::Syntax)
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
