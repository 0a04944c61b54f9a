//! Operations that have no safe Rust API: allocator settings and statistics, the terminal size, the
//! clock's NTP status, the sender of socket data, process descriptors, user namespaces, and
//! capturing another thread's stack.
//! This is the only file in which `unsafe` is allowed.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::env;
use std::ffi::{OsString, c_int, c_void};
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{getpid, gettid};
use parking_lot::Mutex;

use super::clock;
use crate::limits::{STACK_FRAMES, THREAD_STACK_BYTES};

/// How long the profiler waits for a thread to report its stack trace.
const CAPTURE_TIMEOUT_MS: u64 = 250;
/// The environment variable that sets the default thread stack size. The standard library reads it
/// only once.
const MIN_STACK: &str = "RUST_MIN_STACK";

/// Limits glibc's allocator to one arena. Each extra arena reserves 64 MiB of address space, which
/// matters under strict overcommit and on 32-bit boards, and also adds resident memory.
///
/// Must be called before any other thread is started.
pub fn use_one_arena() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `mallopt` only sets an allocator parameter, and no other thread is running yet.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Returns free heap memory to the kernel. On its own, glibc returns only the free memory at the end
/// of the heap, so the buffers of a large request would stay resident.
pub fn release_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: `malloc_trim` is thread-safe and does not touch memory that is in use.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The system's allocator, with counters for `bargee debug memory`. musl keeps no statistics.
pub struct CountingAllocator;

static HEAP_BYTES: AtomicUsize = AtomicUsize::new(0);
static PEAK_HEAP_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Returns the bytes that are allocated through [`CountingAllocator`] now, and their peak.
pub(crate) fn heap_bytes() -> (u64, u64) {
    let now = HEAP_BYTES.load(Ordering::Relaxed);
    (now as u64, PEAK_HEAP_BYTES.load(Ordering::Relaxed).max(now) as u64)
}

/// Counts that `block` has grown or shrunk, unless its allocation has failed. Returns `block`.
fn count_allocation(block: *mut u8, old_bytes: usize, new_bytes: usize) -> *mut u8 {
    if !block.is_null() {
        let change = new_bytes.wrapping_sub(old_bytes);
        let total = HEAP_BYTES.fetch_add(change, Ordering::Relaxed).wrapping_add(change);
        // Reading first avoids a second atomic write for nearly all allocations.
        if total > PEAK_HEAP_BYTES.load(Ordering::Relaxed) {
            PEAK_HEAP_BYTES.fetch_max(total, Ordering::Relaxed);
        }
    }
    block
}

// SAFETY: each method passes its arguments to `System` and returns its result, and the counting
// neither allocates nor panics.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count_allocation(unsafe { System.alloc(layout) }, 0, layout.size())
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count_allocation(unsafe { System.alloc_zeroed(layout) }, 0, layout.size())
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        count_allocation(unsafe { System.realloc(block, layout, bytes) }, layout.size(), bytes)
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        HEAP_BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        unsafe { System.dealloc(block, layout) }
    }
}

/// Makes threads spawned by libraries use small stacks too, unless `RUST_MIN_STACK` is already set.
///
/// Must be called before any other thread is started.
pub fn use_small_stacks() {
    if env::var_os(MIN_STACK).is_none() {
        // SAFETY: no other thread is running yet, so nothing can read the environment concurrently.
        unsafe { env::set_var(MIN_STACK, THREAD_STACK_BYTES.to_string()) };
    }
}

/// Removes an environment variable and returns its value.
///
/// Must be called before any other thread is started.
pub(super) fn take_env_var(name: &str) -> Option<OsString> {
    let value = env::var_os(name)?;
    // SAFETY: no other thread is running yet, so nothing can read the environment concurrently.
    unsafe { env::remove_var(name) };
    Some(value)
}

/// Returns a terminal's size as columns and rows, or `None` if the descriptor is not a terminal.
pub(crate) fn terminal_size(terminal: BorrowedFd<'_>) -> Option<(u16, u16)> {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: `TIOCGWINSZ` writes exactly one `winsize`, and the pointer refers to one.
    let result = unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCGWINSZ, &raw mut size) };
    (result == 0).then_some((size.ws_col, size.ws_row))
}

/// Returns true if an NTP client has told the kernel that the wall clock is synchronized.
pub(crate) fn is_clock_synchronized() -> bool {
    // The kernel raises the maximum error to this value, in microseconds, when NTP is absent.
    // `timedatectl` applies the same test.
    const UNSYNCHRONIZED_ERROR_US: libc::c_long = 16_000_000;
    // SAFETY: `timex` is a C struct of integers, for which zero is a valid value.
    let mut state: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: the pointer refers to one `timex`. With `modes` set to 0, the call changes nothing.
    let result = unsafe { libc::adjtimex(&raw mut state) };
    result >= 0 && state.maxerror < UNSYNCHRONIZED_ERROR_US
}

/// Waits for data on a Unix socket that has `SO_PASSCRED` set, and returns the PID of the process
/// that wrote it. The data stays unread. Returns `None` if nothing arrives, or if the writer is not
/// visible in this PID namespace.
pub(crate) fn sender_pid(socket: BorrowedFd<'_>) -> Option<u32> {
    #[repr(C)]
    struct Control {
        header: libc::cmsghdr,
        credentials: libc::ucred,
    }
    // SAFETY: `Control` and `msghdr` are C structs of integers and pointers, for which zero is a
    // valid value.
    let (mut control, mut message): (Control, libc::msghdr) = unsafe { std::mem::zeroed() };
    let mut byte = 0_u8;
    let mut data = libc::iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    (message.msg_iov, message.msg_iovlen) = (&raw mut data, 1);
    message.msg_control = (&raw mut control).cast();
    message.msg_controllen = size_of::<Control>() as _;
    // SAFETY: `message` points to local buffers of the lengths that it states.
    let amount = unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut message, libc::MSG_PEEK) };
    let has_sender = amount > 0 && control.header.cmsg_type == libc::SCM_CREDENTIALS;
    u32::try_from(control.credentials.pid).ok().filter(|pid| has_sender && *pid != 0)
}

/// Returns a descriptor that becomes readable when the process `pid` exits. Returns `None` if there
/// is no such process, or before Linux 5.3.
pub(crate) fn open_process(pid: u32) -> Option<OwnedFd> {
    let pid = libc::pid_t::try_from(pid).ok()?;
    // SAFETY: `pidfd_open` takes two integers and accesses no memory.
    let result = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0_u32) };
    // SAFETY: on success, the result is a new descriptor that has no other owner.
    (result >= 0).then(|| unsafe { OwnedFd::from_raw_fd(result as c_int) })
}

/// Moves this process into a user namespace. Fails if the process has more than one thread.
pub(crate) fn enter_user_namespace(namespace: BorrowedFd<'_>) -> nix::Result<()> {
    // SAFETY: `setns` takes two integers and accesses no memory.
    Errno::result(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWUSER) }).map(drop)
}

/// Returns the executable's load offset. Subtract it from a runtime address to get the
/// corresponding address in the binary file.
pub(crate) fn load_bias() -> usize {
    unsafe extern "C" fn first(info: *mut libc::dl_phdr_info, _: usize, to: *mut c_void) -> c_int {
        // SAFETY: `info` is a valid record from the C library, and `to` points to the local
        // variable `bias`.
        unsafe { *to.cast::<usize>() = (*info).dlpi_addr as usize };
        // The first object that `dl_iterate_phdr` visits is the executable, whose load offset is
        // all that is needed, so stop iterating.
        1
    }
    let mut bias = 0_usize;
    // SAFETY: the callback runs before `dl_iterate_phdr` returns, and it writes only to `bias`.
    unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut bias).cast()) };
    bias
}

/// The ID of the thread that has been asked to capture its stack. It is [`IDLE`] when there is no
/// request, and [`CAPTURING`] while that thread's signal handler is walking the stack.
static TARGET_THREAD: AtomicI32 = AtomicI32::new(IDLE);
const IDLE: i32 = 0;
const CAPTURING: i32 = -1;
static FRAMES: [AtomicUsize; STACK_FRAMES] = [const { AtomicUsize::new(0) }; STACK_FRAMES];
static DEPTH: AtomicUsize = AtomicUsize::new(0);
/// The number of frames to skip at the top of a captured stack: the signal handler and the signal
/// return trampoline.
const HANDLER_FRAMES: usize = 2;

/// Captures the stack of this process's thread `id` by interrupting it with SIGPROF. Returns the
/// code addresses, innermost first, or `None` if the thread has exited or is stuck in the kernel.
pub(crate) fn stack_of(id: i32) -> Option<Vec<usize>> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock();
    let action =
        SigAction::new(SigHandler::Handler(capture_stack), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the signal handler does not allocate, and it writes only to atomics.
    unsafe { sigaction(Signal::SIGPROF, &action) }.ok()?;
    TARGET_THREAD.compare_exchange(IDLE, id, Ordering::AcqRel, Ordering::Acquire).ok()?;
    // SAFETY: `tgkill` takes three integers, and with our own PID it can only signal a thread of
    // this process.
    let sent = unsafe { libc::syscall(libc::SYS_tgkill, getpid().as_raw(), id, libc::SIGPROF) };
    let deadline_ms = clock::boot_ms() + CAPTURE_TIMEOUT_MS;
    while TARGET_THREAD.load(Ordering::Acquire) != IDLE {
        if sent != 0 || clock::boot_ms() >= deadline_ms {
            // Withdraw the request for the target thread's stack trace. If that thread's signal
            // handler is already running, the handler clears the request itself when it finishes.
            let _ = TARGET_THREAD.compare_exchange(id, IDLE, Ordering::AcqRel, Ordering::Acquire);
            return None;
        }
        std::thread::park_timeout(Duration::from_micros(100));
    }
    let frames = FRAMES.iter().take(DEPTH.load(Ordering::Relaxed)).skip(HANDLER_FRAMES);
    Some(frames.map(|frame| frame.load(Ordering::Relaxed)).filter(|at| *at != 0).collect())
}

extern "C" fn capture_stack(_: c_int) {
    let id = gettid().as_raw();
    if TARGET_THREAD.compare_exchange(id, CAPTURING, Ordering::AcqRel, Ordering::Acquire).is_ok() {
        let errno = Errno::last_raw();
        DEPTH.store(0, Ordering::Relaxed);
        unwind::walk();
        Errno::set_raw(errno);
        TARGET_THREAD.store(IDLE, Ordering::Release);
    }
}

/// Stack walking with the same unwinder that panics use (Itanium C++ ABI).
#[cfg(not(target_arch = "arm"))]
mod unwind {
    use super::{DEPTH, FRAMES, Ordering, c_int, c_void};

    type Visit = extern "C" fn(*mut c_void, *mut c_void) -> c_int;
    const CONTINUE: c_int = 0;
    const END_OF_STACK: c_int = 5;

    unsafe extern "C" {
        fn _Unwind_Backtrace(visit: Visit, argument: *mut c_void) -> c_int;
        fn _Unwind_GetIP(context: *mut c_void) -> usize;
    }

    #[inline(always)]
    pub(super) fn walk() {
        // SAFETY: the unwinder only reads this thread's stack. Some unwinders take a lock to do so,
        // so a thread that is interrupted during a panic can deadlock. That is one reason why stack
        // capture is off by default.
        unsafe { _Unwind_Backtrace(record_frame, std::ptr::null_mut()) };
    }

    extern "C" fn record_frame(context: *mut c_void, _: *mut c_void) -> c_int {
        let depth = DEPTH.load(Ordering::Relaxed);
        let Some(frame) = FRAMES.get(depth) else { return END_OF_STACK };
        // SAFETY: `context` is the pointer that the unwinder just passed to this callback.
        frame.store(unsafe { _Unwind_GetIP(context) }, Ordering::Relaxed);
        DEPTH.store(depth + 1, Ordering::Relaxed);
        CONTINUE
    }
}

/// A stub for 32-bit ARM, which uses a different unwinder ABI. Captured stacks are always empty
/// there.
#[cfg(target_arch = "arm")]
mod unwind {
    pub(super) fn walk() {}
}
