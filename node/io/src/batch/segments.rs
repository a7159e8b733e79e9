//! Iterates over the equally sized datagrams that one received message holds.

use std::ops::Range;

/// Iterates over the buffer ranges of a message's datagrams, in arrival order. All have the same size, except
/// that the last may be shorter. A single datagram may be empty.
#[derive(Clone, Debug)]
pub(crate) struct Segments {
    left: Range<usize>,
    size: usize,
    empty: bool,
}

impl Segments {
    /// Splits the range `range` into datagrams of `size` bytes.
    pub(crate) fn new(range: Range<usize>, size: usize) -> Self {
        Self { empty: range.is_empty(), left: range, size: size.max(1) }
    }

    /// Returns the size of each datagram but the last.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// Returns the number of remaining datagrams.
    pub(crate) fn datagrams(&self) -> usize {
        self.left.len().div_ceil(self.size) + usize::from(self.empty)
    }
}

impl Iterator for Segments {
    type Item = Range<usize>;

    fn next(&mut self) -> Option<Range<usize>> {
        let start = self.left.start;
        if self.left.is_empty() {
            return std::mem::take(&mut self.empty).then_some(start..start);
        }
        self.left.start = self.left.end.min(start + self.size);
        Some(start..self.left.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_split_into_the_original_datagrams() {
        let cut = |range, size| {
            let segments = Segments::new(range, size);
            let count = segments.datagrams();
            let cut: Vec<Range<usize>> = segments.collect();
            assert_eq!(cut.len(), count);
            cut
        };
        assert_eq!(cut(10..16, 3), [10..13, 13..16]);
        assert_eq!(cut(10..17, 3), [10..13, 13..16, 16..17]);
        assert_eq!(cut(10..12, 3), std::slice::from_ref(&(10..12)));
        assert_eq!(cut(10..10, 0), std::slice::from_ref(&(10..10)), "an empty datagram is one segment");
    }
}
