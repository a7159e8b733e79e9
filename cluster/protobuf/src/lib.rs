//! Replacement for the parts of protobuf 2 that `raft` 0.7 uses, implemented with prost.
//!
//! Even with its prost codec, `raft` depends on the `protobuf` crate for one trait and one error type. The
//! last 2.x release has a known vulnerability (RUSTSEC-2024-0437), so this crate replaces it through
//! `[patch.crates-io]`. No other crate may use it.

use std::fmt;

/// A message could not be written or read.
#[derive(Debug)]
pub struct ProtobufError(prost::DecodeError);

impl fmt::Display for ProtobufError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for ProtobufError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

/// The methods that `raft` calls on its messages.
pub trait Message {
    /// Returns the encoded size in bytes.
    fn compute_size(&self) -> u32;

    /// Encodes the message. Never fails: the `Result` only matches the signature in protobuf 2.
    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError>;

    /// Decodes `bytes` and merges the fields into the message.
    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError>;
}

impl<M: prost::Message> Message for M {
    fn compute_size(&self) -> u32 {
        u32::try_from(self.encoded_len()).unwrap_or(u32::MAX)
    }

    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        Ok(self.encode_to_vec())
    }

    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError> {
        self.merge(bytes).map_err(ProtobufError)
    }
}
