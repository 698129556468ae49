//! The requests of scripts, which are passed through Lua as numbers.

/// A request from a script to its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Call,
    ProtectedCall,
    Log,
    SetResp,
    SetRepl,
    AclCheckCmd,
    RegisterFunction,
    /// Sent by the instruction hook, not the script: checks whether the script must stop.
    MustStop,
    /// Sent by the debugger, not the script: exchanges output and input with the debugging client.
    Converse,
}

impl Request {
    /// All requests, in the order of their numbers.
    const ALL: [Request; 9] = [
        Request::Call,
        Request::ProtectedCall,
        Request::Log,
        Request::SetResp,
        Request::SetRepl,
        Request::AclCheckCmd,
        Request::RegisterFunction,
        Request::MustStop,
        Request::Converse,
    ];

    /// Returns the number that identifies the request in Lua.
    pub fn number(self) -> u32 {
        self as u32
    }

    /// Returns whether the request carries the arguments of a command.
    pub fn is_command(self) -> bool {
        matches!(self, Request::Call | Request::ProtectedCall | Request::AclCheckCmd)
    }

    /// Returns the request with this number.
    pub fn numbered(number: u32) -> Option<Request> {
        Request::ALL.get(number as usize).copied()
    }
}
