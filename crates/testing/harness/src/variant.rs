//! The variant of the host under test. `cargo xtask soak` passes it to the wire tests and the suites in the environment.

use std::env;
use std::sync::LazyLock;

/// The variable with the binary that the wire tests start instead of the development build.
pub const PROGRAM: &str = "REDOUBT_TEST_PROGRAM";
/// The variable with further options for Redoubt servers, separated by spaces.
pub const OPTIONS: &str = "REDOUBT_TEST_OPTIONS";

/// Returns the value of [`PROGRAM`].
pub fn program() -> Option<&'static str> {
    static PATH: LazyLock<Option<String>> = LazyLock::new(|| env::var(PROGRAM).ok());
    PATH.as_deref()
}

/// Returns the arguments in [`OPTIONS`].
pub fn options() -> Vec<String> {
    env::var(OPTIONS).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}
