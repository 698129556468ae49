//! The version of Redoubt, and the commit that it was built from.
//!
//! Only the binaries embed the commit, and they pass it to [`set_commit`] at startup. If a library embedded it, every
//! commit would rebuild the workspace.

use std::sync::OnceLock;

/// The version of the release, such as `1.2.3`.
pub const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// The length of an abbreviated commit ID, as in `redis_git_sha1`.
const COMMIT_DIGITS: usize = 8;

/// The abbreviated commit ID and the result of [`full`].
static BUILD: OnceLock<(&str, String)> = OnceLock::new();

/// Sets the commit ID of this binary. An empty `id` leaves the commit unknown.
pub fn set_commit(id: &'static str) {
    if let Some(commit) = id.get(..COMMIT_DIGITS) {
        BUILD.get_or_init(|| (commit, format!("{NUMBER}+{commit}")));
    }
}

/// Returns the abbreviated commit ID. It is all zeros if the commit is unknown, as in Redis.
pub fn commit() -> &'static str {
    BUILD.get().map_or("00000000", |(commit, _)| commit)
}

/// Returns the version with the commit, if known, as semantic versioning's build metadata: `1.2.3+0123abcd`.
///
/// It contains no space, because scripts take the version from the last word of `--version`.
pub fn full() -> &'static str {
    BUILD.get().map_or(NUMBER, |(_, full)| full)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_abbreviated_and_may_be_unknown() {
        set_commit("");
        assert_eq!((commit(), full()), ("00000000", NUMBER));
        set_commit("0123abcd4567ef890123abcd4567ef890123abcd");
        assert_eq!(commit(), "0123abcd");
        assert_eq!(full(), format!("{NUMBER}+0123abcd"));
    }
}
