//! Pins what `compose ps`, `status`, `up`, the alerts and the page say of a container in each situation.

mod situations;
mod tests;
