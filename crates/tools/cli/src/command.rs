//! Case-insensitive matching of command and subcommand names.

/// The arguments of a command, including its name.
pub(crate) struct Command<'a> {
    arguments: &'a [Vec<u8>],
}

impl<'a> Command<'a> {
    pub(crate) fn new(arguments: &'a [Vec<u8>]) -> Command<'a> {
        Command { arguments }
    }

    pub(crate) fn argument_is(&self, index: usize, name: &str) -> bool {
        self.arguments.get(index).is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    }

    pub(crate) fn is(&self, name: &str) -> bool {
        self.argument_is(0, name)
    }

    pub(crate) fn argument(&self, index: usize) -> Option<&str> {
        std::str::from_utf8(self.arguments.get(index)?).ok()
    }

    /// Returns whether the reply is multi-line text that is printed verbatim in every output format.
    pub(crate) fn is_verbatim(&self) -> bool {
        const TEXTS: &[(&str, &[&str])] = &[
            ("CLIENT", &["LIST", "INFO"]),
            ("CLUSTER", &["NODES", "INFO"]),
            ("DEBUG", &["HTSTATS", "HTSTATS-KEY"]),
            ("LATENCY", &["GRAPH", "DOCTOR"]),
            ("MEMORY", &["MALLOC-STATS", "DOCTOR"]),
            ("PROXY", &["INFO"]),
        ];
        self.is("INFO")
            || self.is("LOLWUT")
            || TEXTS.iter().any(|(name, parts)| {
                self.is(name) && parts.iter().any(|part| self.argument_is(1, part))
            })
    }
}
