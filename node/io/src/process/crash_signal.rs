//! Tells the parent process and the watch process that the daemon has died, before the kernel frees its
//! memory and closes its descriptors.
//!
//! SIGCHLD and the end of a connection come only after that cleanup, in which each TUN queue and packet socket
//! waits for an RCU grace period. A robust futex is released first: when a thread dies, the kernel marks each
//! futex on the thread's list and wakes one waiter (set_robust_list(2)).
//!
//! A pthread mutex would not do. Locking it compares thread IDs, and the watch process may be in another PID
//! namespace. It may also be of another release, so the layout of the shared words must not change.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;
use std::{io, ptr};

use holdfast_dataplane::ledger::CacheLine;
use libc::{FUTEX_OWNER_DIED, FUTEX_WAITERS};

use crate::shared_memory::{self, SharedMapping};
use crate::wake::WakeSignal;

/// How long the thread of a dropped [`CrashObserver`] may go on waiting.
const WAIT: libc::timespec = libc::timespec { tv_sec: 1, tv_nsec: 0 };

/// An observing process. Each has its own futex, because a parent that dies with the daemon could otherwise
/// use up the only wake-up.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Observer {
    Parent,
    Watch,
}

/// The memory that the daemon shares with its observers.
#[derive(Debug)]
pub(crate) struct CrashSignal {
    file: File,
    mapping: SharedMapping,
}

// SAFETY: the mapping is not tied to a thread, and holds only atomics.
unsafe impl Send for CrashSignal {}
// SAFETY: as for `Send`.
unsafe impl Sync for CrashSignal {}

#[repr(C)]
struct SharedWords {
    /// By [`Observer`].
    futexes: [AlignedSlot<AtomicU32>; 2],
    is_tun_kept: AtomicU32,
}

/// Spaces futexes and list entries alike, because the kernel finds every entry's futex at the same offset.
#[repr(C, align(8))]
struct AlignedSlot<T>(T);

/// `struct robust_list_head` of linux/futex.h, followed by the entries of its circular list.
#[repr(C)]
struct RobustList {
    first: usize,
    futex_offset: usize,
    pending: usize,
    entries: [AlignedSlot<usize>; 2],
}

impl CrashSignal {
    pub(crate) fn new() -> io::Result<Self> {
        let file = shared_memory::file("crash-signal")?;
        file.set_len(size_of::<CacheLine>() as u64)?;
        Self::map(file)
    }

    /// Returns the descriptor for [`CrashObserver::start`].
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Records whether the keeper holds the TUN interface, which must then stay up after a crash.
    pub(crate) fn set_tun_kept(&self, is_kept: bool) {
        self.words().is_tun_kept.store(is_kept.into(), SeqCst);
    }

    /// Signals a crash if the calling thread ends before the guard is dropped. This replaces the C library's
    /// list, so the thread must not use robust pthread mutexes.
    pub(crate) fn arm(self: &Arc<Self>) -> io::Result<ArmedGuard> {
        // The kernel reads the list when the thread ends, which is after all destructors.
        let list = Box::leak(Box::new(RobustList {
            first: 0,
            futex_offset: 0,
            pending: 0,
            entries: [AlignedSlot(0), AlignedSlot(0)],
        }));
        std::mem::forget(self.clone());
        let futexes = &self.words().futexes;
        list.first = ptr::from_ref(&list.entries[0]).addr();
        list.entries[0].0 = ptr::from_ref(&list.entries[1]).addr();
        list.entries[1].0 = ptr::from_ref(list).addr();
        list.futex_offset = futexes.as_ptr().addr().wrapping_sub(list.first);
        let head_bytes = size_of::<[usize; 3]>();
        // SAFETY: the list is well-formed, and neither the list nor its futexes are ever freed.
        if unsafe { libc::syscall(libc::SYS_set_robust_list, ptr::from_ref(list), head_bytes) } < 0 {
            return Err(io::Error::last_os_error());
        }
        self.set_futexes(nix::unistd::gettid().as_raw().cast_unsigned() | FUTEX_WAITERS);
        Ok(ArmedGuard(self.clone()))
    }

    fn map(file: File) -> io::Result<Self> {
        // Reading beyond the end of the file would raise SIGBUS.
        if file.metadata()?.len() < size_of::<CacheLine>() as u64 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mapping = SharedMapping::of(&file, 1)?;
        Ok(Self { file, mapping })
    }

    fn words(&self) -> &SharedWords {
        // SAFETY: the words fit into the mapped cache line, are valid with any value, and are the only view
        // of that memory.
        unsafe { &*self.mapping.as_ptr().cast() }
    }

    fn set_futexes(&self, value: u32) {
        for AlignedSlot(futex) in &self.words().futexes {
            futex.store(value, SeqCst);
        }
    }
}

/// The guard of [`CrashSignal::arm`].
pub(crate) struct ArmedGuard(Arc<CrashSignal>);

impl Drop for ArmedGuard {
    fn drop(&mut self) {
        self.0.set_futexes(0);
    }
}

/// Waits for the daemon's death in a thread. Its descriptor then becomes readable.
#[derive(Debug)]
pub(crate) struct CrashObserver(Arc<Observation>);

#[derive(Debug)]
struct Observation {
    signal: CrashSignal,
    observer: Observer,
    wake: WakeSignal,
}

impl CrashObserver {
    pub(crate) fn start(file: File, observer: Observer) -> io::Result<Self> {
        let observation =
            Arc::new(Observation { signal: CrashSignal::map(file)?, observer, wake: WakeSignal::new()? });
        let weak = Arc::downgrade(&observation);
        let wait = move || while weak.upgrade().is_some_and(|one| !one.wait_for_crash()) {};
        std::thread::Builder::new().name("crash".into()).spawn(wait)?;
        Ok(Self(observation))
    }

    pub(crate) fn has_crashed(&self) -> bool {
        self.0.futex().load(SeqCst) & FUTEX_OWNER_DIED != 0
    }

    /// See [`CrashSignal::set_tun_kept`].
    pub(crate) fn is_tun_kept(&self) -> bool {
        self.0.signal.words().is_tun_kept.load(SeqCst) != 0
    }
}

impl AsFd for CrashObserver {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.wake.as_fd()
    }
}

impl Observation {
    fn futex(&self) -> &AtomicU32 {
        &self.signal.words().futexes[self.observer as usize].0
    }

    /// Waits for at most [`WAIT`], and returns whether the daemon has died.
    fn wait_for_crash(&self) -> bool {
        let futex = self.futex();
        let call = |operation: libc::c_int, value: u32| {
            // SAFETY: the futex and the timeout are valid during the call, and the kernel only reads them.
            unsafe { libc::syscall(libc::SYS_futex, futex.as_ptr(), operation, value, ptr::from_ref(&WAIT)) }
        };
        // This returns at once if the futex is already marked.
        call(libc::FUTEX_WAIT, futex.load(SeqCst) & !FUTEX_OWNER_DIED);
        let has_crashed = futex.load(SeqCst) & FUTEX_OWNER_DIED != 0;
        if has_crashed {
            self.wake.notify();
            // This may be the thread of a dropped observer, whose successor waits too.
            call(libc::FUTEX_WAKE, 1);
        }
        has_crashed
    }
}

#[cfg(test)]
mod tests {
    use nix::poll::{PollFd, PollFlags, poll};

    use super::*;

    /// Runs a thread that arms a signal and passes the guard to `end`.
    fn observe(end: fn(ArmedGuard)) -> (Arc<CrashSignal>, [CrashObserver; 2]) {
        let signal = Arc::new(CrashSignal::new().expect("shared memory"));
        let file = || signal.file().try_clone().expect("a descriptor");
        let observers = [Observer::Parent, Observer::Watch]
            .map(|observer| CrashObserver::start(file(), observer).expect("a thread"));
        let own = signal.clone();
        let thread = std::thread::spawn(move || end(own.arm().expect("a robust list")));
        thread.join().expect("no panic");
        (signal, observers)
    }

    #[test]
    fn both_observers_notice_the_death_of_an_armed_thread() {
        let (signal, observers) = observe(std::mem::forget);
        for (observer, is_kept) in observers.iter().zip([true, false]) {
            let mut descriptors = [PollFd::new(observer.as_fd(), PollFlags::POLLIN)];
            assert_eq!(poll(&mut descriptors, 30_000_u16), Ok(1));
            assert!(observer.has_crashed());
            signal.set_tun_kept(is_kept);
            assert_eq!(observer.is_tun_kept(), is_kept);
        }
    }

    #[test]
    fn orderly_end_is_not_a_crash() {
        assert!(!observe(drop).1.iter().any(CrashObserver::has_crashed));
    }

    #[test]
    fn empty_file_is_rejected() {
        let file = shared_memory::file("empty").expect("a file");
        assert!(CrashObserver::start(file, Observer::Watch).is_err());
    }
}
