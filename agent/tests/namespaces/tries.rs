//! Tests that count the requests that a client loses while a daemon dies: a program that takes the processor for a second
//! costs requests, too. So no two of these tests run at once, and each has a second try.

use std::fs::OpenOptions;
use std::io::{Write, stderr};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Held by the test that counts lost requests now.
static ALONE: Mutex<()> = Mutex::new(());

/// Runs a test that counts lost requests, as [`twice_at_most`] does, and beside no other such test.
pub fn alone(possible: fn() -> bool, test: impl Fn()) {
    if possible() {
        let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
        try_twice(test);
    }
}

/// Runs a test where it is `possible`, and once more where it failed. A second failure is the test's own; a test that needed
/// its second try is printed, and counted by `tests/lib/namespace-tests`.
pub fn twice_at_most(possible: fn() -> bool, test: impl Fn()) {
    if possible() {
        try_twice(test);
    }
}

fn try_twice(test: impl Fn()) {
    let Err(first) = catch_unwind(AssertUnwindSafe(&test)) else { return };
    let name = std::thread::current().name().unwrap_or("a test").to_owned();
    // eprintln! would be shown of a test that failed only.
    let _ = writeln!(stderr(), "{name} failed, and is tried again");
    if catch_unwind(AssertUnwindSafe(&test)).is_err() {
        resume_unwind(first);
    }
    let list = Path::new(env!("CARGO_TARGET_TMPDIR")).join("second-tries");
    let mut list = OpenOptions::new().create(true).append(true).open(list).expect("a file of the build's");
    writeln!(list, "{name}").expect("a file of the build's");
}
