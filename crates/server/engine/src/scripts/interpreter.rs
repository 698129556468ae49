//! The interpreter of a thread: one Lua state for scripts and one for functions.
//!
//! Each state is built on first use from the node's scripts or libraries, and rebuilt when those are replaced.

use crate::args::Request;
use crate::command::CommandEntry;
use crate::error::CommandError;
use crate::node::Node;
use crate::scripts::cache;
use crate::scripts::functions;
use crate::scripts::handle::Name;
pub(crate) use crate::scripts::handle::{ScriptHandle, log};
use resp::reply::Writer;
use scripting::{Completion, Flags, Host};
use spec::Flag;
use std::rc::Rc;

/// Runs scripts and functions on one thread.
#[derive(Debug, Default)]
pub(crate) struct Interpreter {
    scripts: Option<Box<cache::CompiledState>>,
    functions: Option<Box<functions::CompiledState>>,
}

impl Interpreter {
    /// Creates an interpreter that debugs the script `text`. The script is stopped after running for `timeout_us`
    /// microseconds.
    pub(crate) fn debugger(node: &Node, text: &[u8], timeout_us: u64) -> Interpreter {
        let compiled =
            cache::CompiledState::new(node.scripts().cache()).and_then(|mut compiled| {
                compiled.lua.attach_debugger(text, timeout_us)?;
                Ok(compiled)
            });
        // If the state could not be created, running the script reports the error.
        Interpreter { scripts: compiled.ok().map(Box::new), functions: None }
    }

    /// Returns the final reply of a debugging session.
    pub(crate) fn final_debugger_reply(&self) -> Vec<u8> {
        let reply = self.scripts.as_ref().and_then(|compiled| compiled.lua.final_debugger_reply());
        reply.unwrap_or_else(|| b"*1\r\n+<endsession>\r\n".to_vec())
    }

    /// Frees the Lua states whose scripts or libraries were flushed or replaced.
    pub(crate) fn tidy(&mut self, node: &Node) {
        self.scripts.take_if(|compiled| !compiled.is_fresh(node.scripts().cache()));
        self.functions.take_if(|compiled| !compiled.refresh(node.scripts().functions()));
    }

    /// Returns the script or function that `request` runs. `now_us` is the monotonic time.
    pub(crate) fn find(
        &mut self,
        node: &Node,
        command: &CommandEntry,
        request: Request<'_>,
        now_us: u64,
    ) -> Result<Rc<ScriptHandle>, CommandError> {
        let word = request.argument(1);
        if command.flags.has(Flag::CallsFunction) {
            let node_functions = node.scripts().functions();
            self.functions.take_if(|compiled| !compiled.refresh(node_functions));
            let compiled = match self.functions.take() {
                Some(compiled) => compiled,
                None => Box::new(functions::CompiledState::new(node_functions)?),
            };
            return self.functions.insert(compiled).find(node_functions, word);
        }
        let fresh =
            self.scripts.take().filter(|compiled| compiled.is_fresh(node.scripts().cache()));
        let compiled = match fresh {
            Some(compiled) => compiled,
            None => Box::new(cache::CompiledState::new(node.scripts().cache())?),
        };
        let compiled = self.scripts.insert(compiled);
        if command.flags.has(Flag::IncludesScript) {
            Ok(compiled.load(node.scripts().cache(), word, now_us)?)
        } else {
            compiled.find(node.scripts().cache(), word, now_us).ok_or(CommandError::NoScript)
        }
    }

    /// Returns the flags that a script or function declares, if any.
    pub(crate) fn flags(&self, program: &ScriptHandle) -> Option<Flags> {
        match &program.name {
            Name::Script(sha) => self.scripts.as_ref()?.lua.flags(sha),
            Name::Function(name) => Some(self.functions.as_ref()?.lua.function(name)?.flags),
        }
    }

    /// Returns the bytes used by the Lua states for scripts and for functions.
    pub(crate) fn memory_bytes(&self) -> [usize; 2] {
        let scripts = self.scripts.as_ref().map_or(0, |compiled| compiled.lua.memory_bytes());
        let functions = self.functions.as_ref().map_or(0, |compiled| compiled.lua.memory_bytes());
        [scripts, functions]
    }

    /// Runs a script or function returned by `find`, and writes its reply.
    pub(crate) fn run(
        &mut self,
        program: &ScriptHandle,
        keys: &[&[u8]],
        args: &[&[u8]],
        host: &mut dyn Host,
        out: &mut Writer<'_>,
    ) -> Option<Completion> {
        match &program.name {
            Name::Script(sha) => self.scripts.as_mut()?.lua.run(sha, keys, args, host, out),
            Name::Function(name) => self.functions.as_mut()?.lua.call(name, keys, args, host, out),
        }
    }
}
