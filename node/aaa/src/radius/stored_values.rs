//! Reads the attributes whose row in the table names a field of the grant, in an Access-Accept or a CoA-Request.

use holdfast_cluster::records::Grant;
use holdfast_config::radius_attributes::{GrantField, StoredValue};
use holdfast_telemetry::dates;

use super::attributes::Attribute;
use super::error::AttributeValueError;
use super::rates_and_filters::AttributeContext;

/// The shortest interim interval in seconds (RFC 2869 §5.16).
const SHORTEST_INTERVAL_S: u32 = 60;

pub(crate) const NOT_FINALIZED: &str =
    "cannot be stored until the upgrade is finalized; run \"holdfast cluster finalize\"";

pub(crate) fn read(
    grant: &mut Grant,
    stored: &StoredValue,
    a: &Attribute<'_>,
    context: AttributeContext<'_>,
) -> Result<(), AttributeValueError> {
    if context.table_version < stored.since {
        return Err(a.wrong(NOT_FINALIZED));
    }
    match stored.field {
        GrantField::Number(field) => *field(grant) = a.u32()?,
        GrantField::Text(field) => *field(grant) = a.text()?.to_owned(),
        GrantField::Bytes(field) => *field(grant) = a.value.to_vec(),
        GrantField::Timeout(field) => {
            let both = [a.u32()?, *field(grant)].into_iter();
            *field(grant) = both.filter(|seconds| *seconds != 0).min().unwrap_or(0);
        }
        GrantField::Interval(field) => {
            *field(grant) =
                a.u32().map(|seconds| if seconds == 0 { 0 } else { seconds.max(SHORTEST_INTERVAL_S) })?;
        }
        GrantField::Deadline(field) => {
            let date = dates::parse_unix_s(a.text()?, context.time.zone)
                .ok_or(a.wrong("must be a date such as 2030-01-31T23:59:59+01:00"))?;
            let date = u64::try_from(date).unwrap_or(0);
            *field(grant) = Some(field(grant).map_or(date, |other| other.min(date)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_unusable_until_the_table_has_its_field() {
        let field = GrantField::Number(|grant| &mut grant.identity.termination_action);
        let stored = StoredValue { field, is_changeable: false, restricts: true, since: 19 };
        let (mut grant, a) = (Grant::default(), Attribute { vendor: None, kind: 29, value: &[0, 0, 0, 7] });
        for (table_version, expected) in [(18, (false, 0)), (19, (true, 7))] {
            let result =
                read(&mut grant, &stored, &a, AttributeContext { table_version, ..Default::default() });
            assert_eq!((result.is_ok(), grant.identity.termination_action), expected);
        }
    }
}
