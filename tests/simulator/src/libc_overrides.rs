//! Functions of the C library that this program replaces, for itself and for all libraries that it
//! links.
//!
//! So the standard library, `uuid`, openraft and RocksDB get simulated clocks, seeded random
//! numbers and a simulated disk without knowing it. Only the thread of the simulation gets the
//! clocks and the random numbers.
#![allow(unsafe_code, reason = "replaces C functions")]

use std::cell::RefCell;
use std::mem::MaybeUninit;

use libc::{c_char, c_int, c_uint, c_void, clockid_t, off_t, size_t, ssize_t, syscall, timespec};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use crate::{clock, disk};

thread_local! {
    static ENTROPY: RefCell<Option<StdRng>> = const { RefCell::new(None) };
}

/// Derives all random numbers of this thread from `seed`, the keys of its hash maps too.
pub(crate) fn seed_entropy(seed: u64) {
    ENTROPY.set(Some(StdRng::seed_from_u64(seed)));
}

/// Ends the process without the destructors of RocksDB, whose threads are still running.
pub(crate) fn exit(code: i32) -> ! {
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(code) }
}

/// The processor time of all child processes that have ended, in seconds.
pub(crate) fn processor_seconds_of_children() -> u64 {
    let mut usage = MaybeUninit::<libc::rusage>::zeroed();
    // SAFETY: the pointer is valid, and so is a structure of zeros.
    let usage = unsafe {
        libc::getrusage(libc::RUSAGE_CHILDREN, usage.as_mut_ptr());
        usage.assume_init()
    };
    (usage.ru_utime.tv_sec + usage.ru_stime.tv_sec).unsigned_abs()
}

#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    ENTROPY.with_borrow_mut(|entropy| match entropy {
        Some(entropy) if length > 0 => {
            let mut bytes = vec![0; length];
            entropy.fill_bytes(&mut bytes);
            // SAFETY: the caller provides `length` writable bytes.
            unsafe { buffer.copy_from(bytes.as_ptr().cast(), length) };
            length.cast_signed()
        }
        // SAFETY: these are the caller's arguments.
        _ => unsafe { syscall(libc::SYS_getrandom, buffer, length, flags) as ssize_t },
    })
}

#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(id: clockid_t, result: *mut timespec) -> c_int {
    let time = match id {
        libc::CLOCK_MONOTONIC if clock::is_simulated() => clock::uptime(),
        libc::CLOCK_REALTIME if clock::is_simulated() => clock::system_time(),
        // SAFETY: these are the caller's arguments.
        _ => return unsafe { syscall(libc::SYS_clock_gettime, id, result) as c_int },
    };
    let time = timespec {
        tv_sec: time.as_secs().cast_signed(),
        tv_nsec: time.subsec_nanos().into(),
    };
    // SAFETY: the caller provides a writable structure.
    unsafe { result.write(time) };
    0
}

#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn write(file: c_int, buffer: *const c_void, length: size_t) -> ssize_t {
    if file > libc::STDERR_FILENO && disk::rejects_writes() && regular_file(file).is_some() {
        return fail_with(libc::ENOSPC) as ssize_t;
    }
    // SAFETY: these are the caller's arguments.
    unsafe { syscall(libc::SYS_write, file, buffer, length) as ssize_t }
}

#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    if let Some(status) = regular_file(file) {
        disk::record_sync(status.st_ino, status.st_size.unsigned_abs());
    }
    0
}

#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    fsync(file)
}

/// Does nothing. RocksDB reserves 50 MB for each log, and a file system in memory would have to
/// clear them.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn fallocate(_file: c_int, _mode: c_int, _offset: off_t, _length: off_t) -> c_int {
    0
}

/// Fails. After `ENOSPC`, a thread of RocksDB waits for free space, and would then flush and delete
/// files at any moment of the run.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
extern "C" fn statvfs(_path: *const c_char, _result: *mut libc::statvfs) -> c_int {
    fail_with(libc::EIO)
}

/// Sets `errno`, and returns the result of a failed call.
#[cfg(target_os = "linux")]
fn fail_with(error: c_int) -> c_int {
    // SAFETY: the pointer is valid for the life of the thread.
    unsafe { libc::__errno_location().write(error) };
    -1
}

/// The status of an open file, if it is a regular one with a name.
fn regular_file(file: c_int) -> Option<libc::stat> {
    let mut status = MaybeUninit::<libc::stat>::zeroed();
    // SAFETY: the pointer is valid, and so is a structure of zeros.
    let status = unsafe {
        libc::fstat(file, status.as_mut_ptr());
        status.assume_init()
    };
    (status.st_mode & libc::S_IFMT == libc::S_IFREG && status.st_nlink > 0).then_some(status)
}
