//! Identifies the arguments of a command that are passwords, which are hidden from logs and MONITOR.

/// The positions of the passwords in a request. The command name has index 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    /// No argument is a password.
    None,
    /// Every argument from this index on.
    From(usize),
    /// The values of certain options.
    Behind {
        /// The options, each with the number of following arguments to hide.
        options: &'static [(&'static str, usize)],
        /// The index of the first possible option.
        from: usize,
        /// The keyword that ends the options.
        end: Option<&'static str>,
    },
    /// The values of sensitive settings, in name-value pairs that start at index 2.
    Settings,
}
