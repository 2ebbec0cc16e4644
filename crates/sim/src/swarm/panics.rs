//! Turns a panic inside a scenario into a failure with its message and location, without printing
//! it.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::panic::{set_hook, take_hook};
use std::sync::Once;

thread_local! {
    static QUIET: Cell<bool> = const { Cell::new(false) };
    static PLACE: RefCell<String> = const { RefCell::new(String::new()) };
}

static HOOK: Once = Once::new();

/// Runs a scenario in which a panic counts as a failure. It is stored instead of printed.
pub(super) fn capture<T>(run: impl FnOnce() -> T) -> T {
    HOOK.call_once(|| {
        let usual = take_hook();
        set_hook(Box::new(move |panic| {
            if QUIET.get() {
                let place = panic.location().map(ToString::to_string);
                PLACE.with_borrow_mut(|p| *p = place.unwrap_or_default());
            } else {
                usual(panic);
            }
        }));
    });
    let before = QUIET.replace(true);
    let result = run();
    QUIET.set(before);
    result
}

/// Describes a panic as a violation of rule 8.
pub(super) fn rule(panic: &(dyn Any + Send)) -> String {
    let message = panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message");
    let place = PLACE.with_borrow_mut(std::mem::take);
    format!("rule 8: panic at {place}: {message}")
}
