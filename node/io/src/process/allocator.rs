//! The daemon's memory allocator.
//!
//! Sessions are many small, long-lived allocations that several threads make and free. mimalloc keeps them
//! denser than the C library does, and gives the memory back afterwards.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::mi_malloc;
use mimalloc::MiMalloc;

/// [`MiMalloc`], except that it first allocates without requesting an alignment. mimalloc often serves a
/// request for an aligned block from the next size class, although nearly all of its blocks have the
/// alignment anyway.
#[derive(Debug)]
pub struct Allocator;

// SAFETY: every block comes from mimalloc, which frees and resizes it however it was requested, and has the
// layout's alignment.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller guarantees a valid layout, and a block that is freed here has not been handed
        // out.
        unsafe {
            let block = mi_malloc(layout.size()).cast::<u8>();
            if block.addr() & (layout.align() - 1) == 0 {
                return block;
            }
            MiMalloc.dealloc(block, layout);
            MiMalloc.alloc(layout)
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc_zeroed`.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller upholds the contract of `GlobalAlloc::realloc`.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

/// Stops the kernel from giving this process further transparent huge pages. mimalloc asks for them, and some
/// kernels use them unasked.
pub fn disable_huge_pages() {
    // A failure only costs memory.
    let _ = nix::sys::prctl::set_thp_disable(true);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_aligned_also_where_their_size_class_is_not() {
        for (size, align) in [(1, 1), (8, 16), (48, 64), (640, 128), (96, 4_096)] {
            let layout = Layout::from_size_align(size, align).expect("a power of two");
            // SAFETY: the size is not zero.
            for block in [(); 100].map(|()| unsafe { Allocator.alloc(layout) }) {
                assert!(!block.is_null() && block.addr().is_multiple_of(align), "{layout:?}");
                // SAFETY: it was allocated with this layout.
                unsafe { Allocator.dealloc(block, layout) };
            }
        }
    }
}
