//! Tests of the old encoding. The rules that hold at every version are tested in `table::tests`.

mod differential;
mod extensions;
mod rows;

use super::v17::extension_change::Action;
use super::v17::{ExtensionChange, ExtensionEntry};

fn set(session_id: u32, entry: ExtensionEntry) -> ExtensionChange {
    ExtensionChange { session_id, action: Some(Action::Set(entry)) }
}

fn clear(session_id: u32, tag: u32) -> ExtensionChange {
    ExtensionChange { session_id, action: Some(Action::Clear(tag)) }
}

fn entry(tag: u32, mandatory: bool, value: &[u8]) -> ExtensionEntry {
    ExtensionEntry { tag, mandatory, value: value.to_vec() }
}
