//! Identifies the channel arguments of a command, for ACL checks.

/// The arguments after the command name that are channels to publish or subscribe to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channels {
    /// No argument is a channel.
    None,
    /// The first argument is a channel.
    First,
    /// Every argument is a channel.
    All,
    /// Every argument is a channel pattern.
    Patterns,
}

impl Channels {
    /// Returns the number of channels in a request of `argc` arguments, including the command name.
    pub fn count(self, argc: usize) -> usize {
        match self {
            Channels::None => 0,
            Channels::First => 1,
            Channels::All | Channels::Patterns => argc.saturating_sub(1),
        }
    }
}
