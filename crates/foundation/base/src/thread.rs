//! Starts threads. Each has a name and a panic policy; `cargo xtask tidy` rejects any other way in production code.
//!
//! An essential thread exits the process itself, as in a crash. An orderly shutdown would serve clients in the meantime,
//! and could wait forever for the thread that has failed.

use std::any::Any;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::OnceLock;
use std::thread::{Builder, JoinHandle, Scope, ScopedJoinHandle};

/// What happens after a panic that the thread does not catch. The panic hook has already reported it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnPanic {
    /// The process exits through [`fail`], because it is incorrect or stuck without the thread. The thread unwinds first,
    /// so its destructors must not wait for other threads.
    ExitProcess,
    /// Only the thread exits. Its work is optional, or the thread that joins it handles the panic.
    ExitThread,
}

type FailureHandler = Box<dyn Fn(&str) + Send + Sync>;

static FAILURE_HANDLER: OnceLock<FailureHandler> = OnceLock::new();
/// The name that was passed to [`request_panic`].
static PANIC_TARGET: OnceLock<String> = OnceLock::new();

/// Starts a thread. Linux shows the first 15 bytes of `name`.
///
/// # Errors
/// Returns an error if the process has reached a resource limit.
pub fn spawn<T: Send + 'static>(
    name: &str,
    policy: OnPanic,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Builder::new().name(name.to_owned()).spawn(with_policy(policy, Box::new(body)))
}

/// Starts a thread that exits before `scope` returns.
///
/// # Errors
/// Returns an error if the process has reached a resource limit.
pub fn spawn_scoped<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    name: &str,
    policy: OnPanic,
    body: impl FnOnce() -> T + Send + 'scope,
) -> io::Result<ScopedJoinHandle<'scope, T>> {
    Builder::new().name(name.to_owned()).spawn_scoped(scope, with_policy(policy, Box::new(body)))
}

/// Runs `task` for each item on at most `threads_max` threads, including the calling one, and returns the results in order.
/// A thread takes the next item as soon as it is free, so a slow item delays no other. A panic continues on the calling thread.
pub fn map<I: Send, T: Send>(
    name: &str,
    threads_max: usize,
    items: impl IntoIterator<Item = I>,
    task: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    let Ok(results) = try_map(name, threads_max, items, |item| Ok::<T, Infallible>(task(item)));
    results
}

/// Like [`map`], but starts no further item after a failure.
///
/// # Errors
/// Returns the error of the first item that fails, in the order of `items`.
pub fn try_map<I: Send, T: Send, E: Send>(
    name: &str,
    threads_max: usize,
    items: impl IntoIterator<Item = I>,
    task: impl Fn(I) -> Result<T, E> + Sync,
) -> Result<Vec<T>, E> {
    let items: VecDeque<(usize, I)> = items.into_iter().enumerate().collect();
    let count = items.len();
    // These locks need no rank, because no other lock is taken while one is held.
    let queue = parking_lot::Mutex::new(items);
    let results = parking_lot::Mutex::new((0..count).map(|_| None).collect::<Vec<_>>());
    let next = || queue.lock().pop_front();
    let work = || {
        while let Some((index, item)) = next() {
            let result = task(item);
            if result.is_err() {
                let skipped = std::mem::take(&mut *queue.lock());
                drop(skipped);
            }
            results.lock()[index] = Some(result);
        }
    };
    share_work(name, count.min(threads_max), &|| !queue.lock().is_empty(), &work);
    results.into_inner().into_iter().flatten().collect()
}

/// Runs `work` on the calling thread, and on further threads while `has_work` is true. It is not generic, so that it is
/// compiled only once.
fn share_work(
    name: &str,
    threads_max: usize,
    has_work: &dyn Fn() -> bool,
    work: &(dyn Fn() + Sync),
) {
    std::thread::scope(|scope| {
        let needed = (1..threads_max).take_while(|_| has_work());
        // At a resource limit, the threads that have started do all the work.
        let start = |_| spawn_scoped(scope, name, OnPanic::ExitThread, work).ok();
        let helpers: Vec<_> = needed.map_while(start).collect();
        work();
        for helper in helpers {
            helper.join().unwrap_or_else(|panic| resume_unwind(panic));
        }
    });
}

/// Returns the handle of a thread that has been started, or else exits the process.
pub fn require<H>(started: io::Result<H>) -> H {
    started.unwrap_or_else(|error| {
        fail(&format!("cannot start a thread: {error}. Check the process limits"))
    })
}

/// Reports that the calling thread cannot continue, and exits the process with status 1.
#[cold]
pub fn fail(cause: &str) -> ! {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("unnamed");
    let message = format!("Exiting because a thread has failed: {name}: {cause}");
    // The process must exit even if it cannot report why.
    match FAILURE_HANDLER.get() {
        Some(handler) => drop(catch_unwind(AssertUnwindSafe(|| handler(&message)))),
        None => drop(writeln!(io::stderr(), "{message}")),
    }
    std::process::exit(1)
}

/// Makes [`fail`] pass its message to `handler` instead of standard error. Only the first call has an effect.
pub fn set_failure_handler(handler: impl Fn(&str) + Send + Sync + 'static) {
    let _first_wins = FAILURE_HANDLER.set(Box::new(handler));
}

/// Makes the threads with this name panic in [`panic_if_requested`], for tests. Returns false after an earlier request.
pub fn request_panic(name: &str) -> bool {
    PANIC_TARGET.set(name.to_owned()).is_ok()
}

/// The point at which a protocol thread obeys [`request_panic`].
///
/// # Panics
/// Panics if that was requested for the calling thread.
pub fn panic_if_requested() {
    if let Some(name) = PANIC_TARGET.get() {
        assert!(std::thread::current().name() != Some(name), "a panic was requested");
    }
}

/// Returns the main function of a thread. `body` is boxed because the standard library's code for starting a thread is
/// large, and would otherwise be compiled for every closure.
fn with_policy<'a, T: 'a>(
    policy: OnPanic,
    body: Box<dyn FnOnce() -> T + Send + 'a>,
) -> impl FnOnce() -> T + Send + 'a {
    move || catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| handle_panic(policy, panic))
}

fn handle_panic(policy: OnPanic, panic: Box<dyn Any + Send>) -> ! {
    match policy {
        OnPanic::ExitProcess => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            fail(&format!("panicked: {}", text.replace('\n', " ")))
        }
        OnPanic::ExitThread => resume_unwind(panic),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::channel;
    use std::time::Duration;

    #[test]
    fn results_and_panics_reach_the_joining_thread() {
        assert_eq!(map("double", 2, [1, 2, 3], |item| item * 2), [2, 4, 6]);
        assert!(catch_unwind(|| map("check", 2, [1, 2], |item| assert_eq!(item, 1))).is_err());
    }

    #[test]
    fn a_slow_item_delays_no_other_and_threads_are_bounded() {
        let (sender, receiver) = channel();
        // The first item waits for all others.
        let items = [Some(receiver)].into_iter().chain((0..500).map(|_| None));
        let threads = map("wait", 3, items, |receiver| {
            match receiver {
                Some(all) => {
                    (0..500).for_each(|_| all.recv_timeout(Duration::from_mins(1)).unwrap());
                }
                None => sender.send(()).unwrap(),
            }
            std::thread::current().id()
        });
        assert!(threads.into_iter().collect::<HashSet<_>>().len() <= 3);
    }

    #[test]
    fn the_first_failure_is_returned_and_skips_the_rest() {
        let calls = AtomicUsize::new(0);
        let task = |item| {
            calls.fetch_add(1, Ordering::Relaxed);
            if item < 5 { Ok(item) } else { Err(item) }
        };
        assert_eq!(try_map("fail", 4, 0..100, task), Err(5));
        assert!(calls.into_inner() <= 9);
    }
}
