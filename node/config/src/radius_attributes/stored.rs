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
    /// The first table version that has the field. Until then, the value cannot be applied. Give a new field's version
    /// as a number, because the constants change with each release.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::radius_attributes::Action;
    use crate::radius_attributes::table::TABLE;

    /// A CoA-Request reaches the session's owner as JSON, which has only the `optional` fields of a grant.
    #[test]
    fn every_changeable_value_can_be_sent_to_another_member() {
        let changeable = TABLE.iter().filter_map(|row| match row.action {
            Action::Stored(stored) if stored.is_changeable => Some((row.attributes[0].name, stored)),
            _ => None,
        });
        for (name, stored) in changeable {
            let mut grant = Grant::default();
            match stored.field {
                GrantField::Number(field) | GrantField::Timeout(field) | GrantField::Interval(field) => {
                    *field(&mut grant) = 60
                }
                GrantField::Text(field) => field(&mut grant).push('a'),
                GrantField::Bytes(field) => field(&mut grant).push(1),
                GrantField::Deadline(field) => *field(&mut grant) = Some(1),
            }
            let sent = serde_json::to_string(&grant).expect("a grant serializes");
            assert_eq!(serde_json::from_str::<Grant>(&sent).ok(), Some(grant), "{name}");
        }
    }
}
