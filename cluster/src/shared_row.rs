//! A session's row inside a command.

use std::ops::Deref;
use std::sync::Arc;

use prost::bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::records::SessionRow;

/// Encoded as a [`SessionRow`]. The session, its tunnel, the pending proposals and the table all share one copy.
#[derive(Clone, Debug, Default)]
pub struct SharedRow {
    row: Arc<SessionRow>,
    /// The encoded length, which each enclosing message and each size limit asks for again. Unknown after decoding.
    bytes: Option<usize>,
}

impl SharedRow {
    /// The row for long-term storage.
    pub fn into_arc(mut self) -> Arc<SessionRow> {
        if let Some(row) = Arc::get_mut(&mut self.row) {
            row.shrink();
        }
        self.row
    }

    /// Copies the row if it is shared.
    pub fn make_mut(&mut self) -> &mut SessionRow {
        self.bytes = None;
        Arc::make_mut(&mut self.row)
    }
}

impl From<Arc<SessionRow>> for SharedRow {
    fn from(row: Arc<SessionRow>) -> Self {
        Self { bytes: Some(row.encoded_len()), row }
    }
}

impl From<SessionRow> for SharedRow {
    fn from(row: SessionRow) -> Self {
        row.into_shared().into()
    }
}

impl Deref for SharedRow {
    type Target = SessionRow;

    fn deref(&self) -> &SessionRow {
        &self.row
    }
}

impl PartialEq for SharedRow {
    fn eq(&self, other: &Self) -> bool {
        self.row == other.row
    }
}

impl Message for SharedRow {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.row.encode_raw(buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.make_mut().merge_field(tag, wire_type, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.bytes.unwrap_or_else(|| self.row.encoded_len())
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{address, open};

    #[test]
    fn encoding_is_that_of_the_row_also_after_a_change() {
        let mut row = open(1, "ann", address(1));
        let mut shared = SharedRow::from(row.clone());
        let earlier = shared.clone();
        assert_eq!(shared.encode_length_delimited_to_vec(), row.encode_length_delimited_to_vec());

        shared.make_mut().calling_number = b"01632960123".into();
        assert_eq!(*earlier, row);
        row.calling_number = b"01632960123".into();
        assert_eq!(shared.encode_length_delimited_to_vec(), row.encode_length_delimited_to_vec());
        assert_eq!(SharedRow::decode(&row.encode_to_vec()[..]), Ok(shared));
    }
}
