//! Exports the simulation's `getrandom`, so that libraries that look it up at run time find it.

fn main() {
    println!("cargo:rustc-link-arg-bins=-Wl,--export-dynamic-symbol=getrandom");
}
