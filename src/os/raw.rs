//! What safe Rust has no word for: settings of the allocator, the size of a terminal, the stack of
//! another thread. The one file where `unsafe` is allowed.
#![allow(unsafe_code)]

use std::env;
use std::ffi::{c_int, c_void};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{getpid, gettid};
use parking_lot::Mutex;

use super::clock;
use crate::limits::{STACK_FRAMES, STACK_MS, THREAD_STACK_BYTES};

/// What the standard library reads, once, for threads that ask for no size of their own.
const MIN_STACK: &str = "RUST_MIN_STACK";

/// Keeps the allocator to one arena: each further one reserves 64 MiB of address space, which
/// matters under strict overcommit and on 32-bit boards, and costs resident memory. To be called
/// before the first thread is started.
pub fn use_one_arena() {
    #[cfg(target_env = "gnu")]
    // SAFETY: mallopt only sets a parameter of the allocator, and no other thread runs yet.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1);
    }
}

/// Gives the threads that libraries start small stacks too, unless the environment names a size. To
/// be called before the first thread is started.
pub fn use_small_stacks() {
    if env::var_os(MIN_STACK).is_none() {
        // SAFETY: no other thread runs yet that could read the environment meanwhile.
        unsafe { env::set_var(MIN_STACK, THREAD_STACK_BYTES.to_string()) };
    }
}

/// Columns and rows of a terminal; `None`: it is none.
pub fn terminal_size(terminal: BorrowedFd<'_>) -> Option<(u16, u16)> {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: this request writes one `winsize`, and that is what it is given.
    let result = unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCGWINSZ, &raw mut size) };
    (result == 0).then_some((size.ws_col, size.ws_row))
}

/// What has to be taken off an address of this process to find it in the program's file.
pub fn load_bias() -> usize {
    unsafe extern "C" fn first(info: *mut libc::dl_phdr_info, _: usize, to: *mut c_void) -> c_int {
        // SAFETY: the first is a valid record of the C library, the second is `bias` below.
        unsafe { *to.cast::<usize>() = (*info).dlpi_addr as usize };
        // The program comes first, and the rest is of no interest.
        1
    }
    let mut bias = 0_usize;
    // SAFETY: `first` is called before this returns, and writes nothing but `bias`.
    unsafe { libc::dl_iterate_phdr(Some(first), (&raw mut bias).cast()) };
    bias
}

/// The thread that is to tell its stack; [`NOBODY`], or [`TELLING`] while it does.
static TARGET_THREAD: AtomicI32 = AtomicI32::new(IDLE);
const IDLE: i32 = 0;
const CAPTURING: i32 = -1;
static FRAMES: [AtomicUsize; STACK_FRAMES] = [const { AtomicUsize::new(0) }; STACK_FRAMES];
static DEPTH: AtomicUsize = AtomicUsize::new(0);
/// The handler and the kernel's way back from it.
const HANDLER_FRAMES: usize = 2;

/// Where the thread `id` of this process is: addresses, the innermost first. It is interrupted for
/// that by SIGPROF. `None`: it is gone, or hangs in the kernel.
pub fn stack_of(id: i32) -> Option<Vec<usize>> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let _guard = ONE_AT_A_TIME.lock();
    let action =
        SigAction::new(SigHandler::Handler(capture_stack), SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: the handler allocates nothing, and writes nothing but atomics.
    unsafe { sigaction(Signal::SIGPROF, &action) }.ok()?;
    TARGET_THREAD.compare_exchange(IDLE, id, Ordering::AcqRel, Ordering::Acquire).ok()?;
    // SAFETY: it takes three numbers, and reaches no thread but one of this process.
    let sent = unsafe { libc::syscall(libc::SYS_tgkill, getpid().as_raw(), id, libc::SIGPROF) };
    let deadline_ms = clock::boot_ms() + STACK_MS;
    while TARGET_THREAD.load(Ordering::Acquire) != IDLE {
        if sent != 0 || clock::boot_ms() >= deadline_ms {
            // One that has begun to tell gives the turn back by itself.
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

/// The unwinder that panics use as well (Itanium C++ ABI).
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
        // SAFETY: it only reads this thread's stack. Some unwinders take a lock for that, so that a
        // thread may hang which is asked amid a panic: one reason why this is off by default.
        unsafe { _Unwind_Backtrace(record_frame, std::ptr::null_mut()) };
    }

    extern "C" fn record_frame(context: *mut c_void, _: *mut c_void) -> c_int {
        let depth = DEPTH.load(Ordering::Relaxed);
        let Some(frame) = FRAMES.get(depth) else { return END_OF_STACK };
        // SAFETY: the context is the one that the unwinder has just given.
        frame.store(unsafe { _Unwind_GetIP(context) }, Ordering::Relaxed);
        DEPTH.store(depth + 1, Ordering::Relaxed);
        CONTINUE
    }
}

/// 32-bit ARM has another one, so stacks are empty there.
#[cfg(target_arch = "arm")]
mod unwind {
    pub(super) fn walk() {}
}
