//! The daemon's memory allocator.
//!
//! Sessions are many small, long-lived allocations that several threads make and free. mimalloc keeps them
//! denser than the C library does, and gives the memory back afterwards.

pub use mimalloc::MiMalloc as Allocator;

/// The unit in which mimalloc manages memory.
const PURGE_KIB_MIN: std::ffi::c_long = 64;
const PURGE_INTERVAL: std::time::Duration = std::time::Duration::from_secs(2);

/// Makes the allocator return free memory after a second, even if that splits a huge page. By default it waits for
/// whole huge pages, and a few survivors in each then keep the memory of a whole mass disconnect.
pub fn return_free_memory() {
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, PURGE_KIB_MIN);
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_mult, 1);
}

/// Returns the memory whose second has passed. The allocator does so only while it is busy, so an idle node would keep
/// the memory of a mass disconnect.
pub async fn purge_periodically() {
    loop {
        tokio::time::sleep(PURGE_INTERVAL).await;
        crate::tasks::blocking(|| mimalloc::collect(false)).await;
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

    const PAGE: usize = 4 << 10;
    const BLOCK: usize = 600 << 10;

    fn is_resident(address: usize) -> bool {
        let mut state = 0;
        // SAFETY: the call reads no memory, and writes one byte for one page.
        unsafe { libc::mincore((address / (16 * PAGE) * (16 * PAGE)) as *mut _, 1, &mut state) };
        state & 1 == 1
    }

    #[test]
    fn memory_between_surviving_blocks_is_returned() {
        return_free_memory();
        let block = |_| {
            let mut block = Vec::new_in(Allocator);
            block.resize(BLOCK, 1_u8);
            block
        };
        let mut blocks = Vec::from_iter((0..64).map(block));
        let freed = Vec::from_iter(blocks.iter().step_by(2).map(|block| block.as_ptr().addr()));
        blocks.retain(|block| !freed.contains(&block.as_ptr().addr()));
        mimalloc::collect(true);
        let kept = freed.iter().filter(|address| is_resident(**address + BLOCK / 2)).count();
        assert!(kept < 8, "{kept} of 32 free blocks are resident");
    }
}
