//! Mandatory MPPE.

/// The keys of the `[[lac]]`.
pub const LAC: &str = "host_name = \"*\"\nmppe = \"required\"";
/// The real client's options.
pub const OPTIONS: &[&str] = &["require-mppe-128"];
