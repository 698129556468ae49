//! The script cache: the node's script sources, and each thread's compiled scripts.
//!
//! `SCRIPT LOAD` and `EVAL` cache a script under its SHA-1 until `SCRIPT FLUSH`. Clients that embed values in their
//! scripts create a new one on every call, so only the [`EVAL_SCRIPTS_MAX`] most recently used scripts from `EVAL` are
//! retained. Each thread compiles a script on first use. Invariant: a thread that has seen the last flush finds only
//! scripts that the node has cached.
//!
//! Source: Redis documentation, "Scripting with Lua"; behavior observed with Redis 7.0.15; the limit is that of Redis
//! 7.4.

use crate::error::CommandError;
use crate::scripts::handle::{self, ScriptHandle};
use crate::telemetry::counter::Counter;
use ahash::AHashMap;
use base::lock::{Mutex, Rank};
use scripting::{ScriptError, Sha};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A Lua state that uses more than this between scripts is discarded, and scripts are recompiled.
const LUA_BYTES_MAX: usize = 64 << 20;
/// The maximum number of scripts cached only by `EVAL`. Beyond it, the least recently used one is evicted.
const EVAL_SCRIPTS_MAX: usize = 500;
/// The minimum interval between updates of a script's last use, in microseconds. It avoids contention between event
/// loops that run the same script.
const USE_UPDATE_INTERVAL_US: u64 = 1_000;

#[derive(Debug)]
struct Script {
    text: Box<[u8]>,
    program: ScriptHandle,
    /// The approximate monotonic time of the last run, in microseconds.
    used_at: AtomicU64,
    /// The script has been evicted from the node's cache.
    is_evicted: AtomicBool,
}

/// The scripts of a node.
#[derive(Debug)]
pub struct ScriptCache {
    cache: Mutex<Sources>,
    /// The number of flushes.
    flushes: AtomicU64,
    /// The number of evicted scripts.
    pub evicted: Counter,
}

#[derive(Debug, Default)]
struct Sources {
    /// Scripts from `SCRIPT LOAD`.
    loaded: AHashMap<Sha, Arc<Script>>,
    /// Scripts that came only from `EVAL`.
    from_eval: AHashMap<Sha, Arc<Script>>,
}

impl Sources {
    fn get(&self, sha: &Sha) -> Option<&Arc<Script>> {
        self.loaded.get(sha).or_else(|| self.from_eval.get(sha))
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Script>> {
        self.loaded.values().chain(self.from_eval.values())
    }
}

impl Default for ScriptCache {
    fn default() -> ScriptCache {
        ScriptCache {
            cache: Mutex::new(Rank::Leaf, Sources::default()),
            flushes: AtomicU64::new(0),
            evicted: Counter::default(),
        }
    }
}

impl ScriptCache {
    /// Caches a script permanently and returns its SHA-1 in hexadecimal. O(length).
    ///
    /// # Errors
    /// Returns the Lua error if the script does not compile.
    pub fn load(&self, text: &[u8]) -> Result<impl AsRef<[u8]> + use<>, CommandError> {
        // Handlers cannot access their thread's interpreter, and loaded scripts are usually small.
        CompiledState::new(self)?.lua.load(text)?;
        let sha = Sha::of(text);
        let cache = &mut *self.cache.lock();
        let script =
            cache.from_eval.remove(&sha).unwrap_or_else(|| Arc::new(Script::new(sha, text)));
        cache.loaded.entry(sha).or_insert(script);
        Ok(sha)
    }

    /// Caches the script of an `EVAL` that another node runs.
    pub(crate) fn remember(&self, text: &[u8]) {
        self.enter(Sha::of(text), text).note_use(base::clock::monotonic_us());
    }

    /// Returns whether the script with the given SHA-1 is cached.
    pub fn has(&self, sha: &[u8]) -> bool {
        Sha::parse(sha).is_some_and(|sha| self.cache.lock().get(&sha).is_some())
    }

    /// Returns the source of a script.
    pub fn text(&self, sha: &[u8]) -> Option<Box<[u8]>> {
        let sha = Sha::parse(sha)?;
        self.cache.lock().get(&sha).map(|script| script.text.clone())
    }

    /// Removes all scripts.
    pub fn flush(&self) {
        let flushed = std::mem::take(&mut *self.cache.lock());
        // After the cache is emptied, so that a thread that sees the new count cannot compile a flushed script again.
        self.flushes.fetch_add(1, Ordering::Release);
        drop(flushed);
    }

    /// Returns the number of scripts and their size in bytes, excluding Lua memory.
    pub fn size(&self) -> (usize, usize) {
        let cache = self.cache.lock();
        let bytes =
            |script: &Arc<Script>| script.text.len() + size_of::<(Sha, Script, ScriptHandle)>();
        (cache.all().count(), cache.all().map(bytes).sum())
    }

    /// Caches a script from `EVAL`. O([`EVAL_SCRIPTS_MAX`]) if another script must be evicted.
    fn enter(&self, sha: Sha, text: &[u8]) -> Arc<Script> {
        let cache = &mut *self.cache.lock();
        if let Some(script) = cache.get(&sha) {
            return Arc::clone(script);
        }
        if cache.from_eval.len() >= EVAL_SCRIPTS_MAX {
            let last_use =
                |(_, script): &(&Sha, &Arc<Script>)| script.used_at.load(Ordering::Relaxed);
            let oldest = cache.from_eval.iter().min_by_key(last_use).map(|(sha, _)| *sha);
            if let Some(script) = oldest.and_then(|sha| cache.from_eval.remove(&sha)) {
                script.is_evicted.store(true, Ordering::Release);
                self.evicted.add(1);
            }
        }
        let script = Arc::new(Script::new(sha, text));
        cache.from_eval.insert(sha, Arc::clone(&script));
        script
    }
}

impl Script {
    fn new(sha: Sha, text: &[u8]) -> Script {
        Script {
            text: text.into(),
            program: ScriptHandle::script(sha),
            used_at: AtomicU64::new(base::clock::monotonic_us()),
            is_evicted: AtomicBool::new(false),
        }
    }

    fn note_use(&self, now_us: u64) {
        if now_us.saturating_sub(self.used_at.load(Ordering::Relaxed)) >= USE_UPDATE_INTERVAL_US {
            self.used_at.store(now_us, Ordering::Relaxed);
        }
    }
}

/// The scripts that a thread has compiled.
#[derive(Debug)]
pub(crate) struct CompiledState {
    pub(crate) lua: scripting::Scripts,
    scripts: AHashMap<Sha, (Arc<Script>, Rc<ScriptHandle>)>,
    /// The number of scripts at which evicted ones are purged.
    tidies_at: usize,
    /// The node's flush count when this state was created.
    flushes: u64,
}

impl CompiledState {
    pub(crate) fn new(scripts: &ScriptCache) -> Result<CompiledState, ScriptError> {
        Ok(CompiledState {
            flushes: scripts.flushes.load(Ordering::Acquire),
            lua: scripting::Scripts::new(handle::options())?,
            scripts: AHashMap::new(),
            tidies_at: 2 * EVAL_SCRIPTS_MAX,
        })
    }

    /// Returns whether this state can still be used.
    pub(crate) fn is_fresh(&self, scripts: &ScriptCache) -> bool {
        self.flushes == scripts.flushes.load(Ordering::Acquire)
            && self.lua.memory_bytes() <= LUA_BYTES_MAX
    }

    /// Compiles `text` if needed, and adds it to the node's cache.
    pub(crate) fn load(
        &mut self,
        scripts: &ScriptCache,
        text: &[u8],
        now_us: u64,
    ) -> Result<Rc<ScriptHandle>, ScriptError> {
        let sha = Sha::of(text);
        if let Some(program) = self.recall(&sha, now_us) {
            return Ok(program);
        }
        self.lua.load(text)?;
        Ok(self.keep(sha, scripts.enter(sha, text)))
    }

    /// Returns the script with the given SHA-1, if the node has cached it.
    pub(crate) fn find(
        &mut self,
        scripts: &ScriptCache,
        sha: &[u8],
        now_us: u64,
    ) -> Option<Rc<ScriptHandle>> {
        let sha = Sha::parse(sha)?;
        if let Some(program) = self.recall(&sha, now_us) {
            return Some(program);
        }
        let script = Arc::clone(scripts.cache.lock().get(&sha)?);
        self.lua.load(&script.text).ok()?;
        Some(self.keep(sha, script))
    }

    /// Returns a compiled script that has not been evicted, and records its use at `now_us`.
    fn recall(&self, sha: &Sha, now_us: u64) -> Option<Rc<ScriptHandle>> {
        let (script, program) = self.scripts.get(sha)?;
        if script.is_evicted.load(Ordering::Acquire) {
            return None;
        }
        script.note_use(now_us);
        Some(Rc::clone(program))
    }

    fn keep(&mut self, sha: Sha, script: Arc<Script>) -> Rc<ScriptHandle> {
        if self.scripts.len() >= self.tidies_at {
            self.scripts.retain(|sha, (script, _)| {
                let is_known = !script.is_evicted.load(Ordering::Acquire);
                if !is_known {
                    self.lua.forget(sha);
                }
                is_known
            });
            self.tidies_at = self.scripts.len() + EVAL_SCRIPTS_MAX;
        }
        script.note_use(base::clock::monotonic_us());
        let program = Rc::new(script.program.clone());
        self.scripts.insert(sha, (script, Rc::clone(&program)));
        program
    }
}

impl From<ScriptError> for CommandError {
    fn from(error: ScriptError) -> CommandError {
        CommandError::Text(format!("ERR {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Millis;

    #[test]
    fn eval_scripts_are_evicted_in_lru_order() {
        let scripts = ScriptCache::default();
        let mut compiled = CompiledState::new(&scripts).expect("a Lua state");
        let now = base::clock::monotonic_us;
        let text = |number: usize| format!("return {number}").into_bytes();
        let sha = |number| Sha::of(&text(number)).as_ref().to_vec();
        scripts.load(&text(0)).expect("a script");
        for number in 1..=EVAL_SCRIPTS_MAX {
            compiled.load(&scripts, &text(number), now()).expect("a script");
        }
        // Any kind of use refreshes a script.
        base::clock::pass(Millis(1));
        compiled.find(&scripts, &sha(1), now()).expect("it is known");
        scripts.load(&text(2)).expect("a script");
        for number in 1..=4 {
            compiled.load(&scripts, &text(EVAL_SCRIPTS_MAX + number), now()).expect("a script");
        }
        let cache = |number| scripts.has(&sha(number));
        assert_eq!(
            (0..8).map(cache).collect::<Vec<_>>(),
            [true, true, true, false, false, false, true, true]
        );
        assert_eq!(scripts.size().0, EVAL_SCRIPTS_MAX + 2);
        assert_eq!(scripts.evicted.get(), 3);
        assert!(compiled.find(&scripts, &sha(3), now()).is_none());
        compiled.load(&scripts, &text(3), now()).expect("a script");
        assert!(compiled.find(&scripts, &sha(3), now()).is_some());
    }
}
