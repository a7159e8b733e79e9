//! Describes an attribute that needs no code of its own: one reader puts its value into the session's [`Grant`], for a
//! login and for a CoA-Request.

use holdfast_cluster::records::Grant;

/// Where an attribute's value is stored, and when.
#[derive(Debug)]
pub struct StoredValue {
    pub field: GrantField,
    /// Whether a CoA-Request may change it. The field must then be `optional`, and directly in the grant.
    pub is_changeable: bool,
    /// Whether it restricts the subscriber, so that a login is rejected if the value cannot be applied.
    pub restricts: bool,
    /// The first table version that has the field. Until then, the value cannot be applied.
    pub since: u32,
}

/// The type of an attribute's value, and the field that takes it.
#[derive(Debug)]
pub enum GrantField {
    Number(fn(&mut Grant) -> &mut u32),
    Text(fn(&mut Grant) -> &mut String),
    Bytes(fn(&mut Grant) -> &mut Vec<u8>),
    /// Seconds, or 0 for no limit. The shortest of several applies.
    Timeout(fn(&mut Grant) -> &mut u32),
    /// Seconds, raised to at least 60 unless 0.
    Interval(fn(&mut Grant) -> &mut u32),
    /// A date as text. The earliest of several applies, and a login after it is rejected.
    Deadline(fn(&mut Grant) -> &mut Option<u64>),
}

/// Each row of the table has its own.
impl PartialEq for StoredValue {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for StoredValue {}
