//! How this process ends.

/// Ends the process without the destructors of C libraries; standard output must have been flushed.
///
/// Threads that ask or answer over TLS may still run. A destructor of AWS-LC frees the source of their random numbers, and one that
/// misses it aborts: a command that has done its work would end with SIGABRT (crypto/fipsmodule/rand/entropy/tree_drbg_jitter_entropy.c).
pub fn end(code: u8) -> ! {
    // SAFETY: _exit(2) has no preconditions, and does not return.
    unsafe { nix::libc::_exit(code.into()) }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;
    use std::{env, thread};

    #[test]
    fn the_exit_code_holds_while_threads_begin_with_tls() {
        const CHILD: &str = "KINDLING_TEST_ENDS";
        if env::var_os(CHILD).is_some() {
            let random = || rustls::crypto::aws_lc_rs::default_provider().secure_random.fill(&mut [0; 32]);
            random().expect("random numbers");
            // Each new thread is seeded from the source that the destructor frees.
            for _ in 0..8 {
                thread::spawn(move || while thread::spawn(random).join().is_ok() {});
            }
            thread::sleep(Duration::from_millis(3));
            super::end(7);
        }
        for _ in 0..50 {
            let mut child = Command::new(env::current_exe().expect("this program"));
            let status = child.arg("end::tests").env(CHILD, "").output().expect("it starts").status;
            assert_eq!(status.code(), Some(7), "{status}");
        }
    }
}
