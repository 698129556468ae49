//! Turns a failed assertion of a state machine into a violation, so that it is reported with its seed.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs a simulation. Returns the text of the violation if it panics.
pub(crate) fn catch<T>(simulation: impl FnOnce() -> T) -> Result<T, String> {
    // The simulation owns its world, so no broken state is used after the panic.
    catch_unwind(AssertUnwindSafe(simulation)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let text = formatted.or(panic.downcast_ref::<&str>().copied());
        format!("panic: {}", text.unwrap_or("no message"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_becomes_a_violation() {
        let epoch = catch(|| 7).unwrap();
        assert_eq!(catch(|| assert!(epoch < 7, "fixed")), Err("panic: fixed".to_owned()));
        assert_eq!(catch(|| assert!(epoch < 7, "epoch {epoch}")), Err("panic: epoch 7".to_owned()));
    }
}
