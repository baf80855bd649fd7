//! Replaces the C library's clocks and randomness on the simulation's thread.
//!
//! Libraries bypass `Clock` and `Random`: openraft draws election timeouts from `rand`, tokio and hash maps take seeds
//! from the kernel, and h2 reads `std::time::Instant`. TLS keys stay random, so nothing may depend on the content or
//! the length of a packet.

#![allow(unsafe_code, reason = "defines functions of the C library")]

use std::cell::Cell;
use std::time::Duration;

use common::random::mix;

/// The reading of all clocks when a simulation starts.
const ORIGIN: Duration = Duration::from_secs(1_800_000_000);

thread_local! {
    static NOW: Cell<Option<Duration>> = const { Cell::new(None) };
    static RANDOM_STATE: Cell<Option<u64>> = const { Cell::new(None) };
}

pub fn simulate_on_this_thread(seed: u64) {
    NOW.set(Some(Duration::ZERO));
    RANDOM_STATE.set(Some(seed));
}

/// The simulated time at the start of the current step.
pub fn now() -> Duration {
    NOW.get().unwrap_or_default()
}

pub fn advance(span: Duration) {
    NOW.set(Some(now() + span));
}

/// Ends the process with SIGALRM after `seconds` of real time.
pub fn exit_after(seconds: u32) {
    // SAFETY: `alarm` has no preconditions.
    unsafe { libc::alarm(seconds) };
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, out: *mut libc::timespec) -> libc::c_int {
    let Some(time) = NOW.get().map(|now| ORIGIN + now) else {
        // SAFETY: the system call has the same contract as this function.
        return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, out) } as libc::c_int;
    };
    // SAFETY: the caller passes a writable `timespec`.
    unsafe { out.write(libc::timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(out: *mut u8, length: usize, flags: libc::c_uint) -> isize {
    let Some(mut state) = RANDOM_STATE.get() else {
        // SAFETY: the system call has the same contract as this function.
        return unsafe { libc::syscall(libc::SYS_getrandom, out, length, flags) } as isize;
    };
    for offset in 0..length {
        state = mix(state);
        // SAFETY: the caller passes `length` writable bytes.
        unsafe { out.add(offset).write(state as u8) };
    }
    RANDOM_STATE.set(Some(state));
    length.cast_signed()
}
