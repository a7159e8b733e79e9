//! The daemon's memory allocator.
//!
//! Sessions are many small, long-lived allocations that several threads make and free. mimalloc keeps them
//! denser than the C library does, and gives the memory back afterwards.

pub use mimalloc::MiMalloc as Allocator;

/// Stops the kernel from giving this process further transparent huge pages. mimalloc asks for them, and some
/// kernels use them unasked.
pub fn disable_huge_pages() {
    // A failure only costs memory.
    let _ = nix::sys::prctl::set_thp_disable(true);
}
