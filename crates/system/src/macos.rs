//! The limits that macOS reports through sysctl(3). Each function returns `None` on other systems.

use std::ffi::CStr;

/// The physical memory of this machine.
pub(crate) fn memory_bytes() -> Option<usize> {
    sysctl(c"hw.memsize")?.try_into().ok()
}

/// The number of files that the kernel lets a process open. The hard limit of `RLIMIT_NOFILE` is
/// usually "unlimited" on macOS, but a soft limit above this number is rejected or has no effect.
pub fn open_files_max() -> Option<u64> {
    sysctl(c"kern.maxfilesperproc")
}

/// Reads an integer of 32 or 64 bits. All processors of macOS are little-endian.
#[cfg(target_os = "macos")]
#[allow(unsafe_code, reason = "calls the C library")]
fn sysctl(name: &CStr) -> Option<u64> {
    let mut value = 0_u64;
    let mut size = size_of::<u64>();
    let (output, no_input) = ((&raw mut value).cast(), std::ptr::null_mut());
    // SAFETY: the name ends with a NUL, and the call writes at most `size` bytes to `value`.
    let status = unsafe { libc::sysctlbyname(name.as_ptr(), output, &raw mut size, no_input, 0) };
    (status == 0).then_some(value)
}

#[cfg(not(target_os = "macos"))]
fn sysctl(_name: &CStr) -> Option<u64> {
    None
}
