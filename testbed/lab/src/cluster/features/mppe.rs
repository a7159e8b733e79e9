//! Configuration that makes MPPE encryption mandatory.

/// The settings of the nodes' `[[lac]]` section.
pub const LAC: &str = "host_name = \"*\"\nmppe = \"required\"";
/// The pppd options of the client that runs in a virtual machine.
pub(crate) const OPTIONS: &[&str] = &["require-mppe-128"];
