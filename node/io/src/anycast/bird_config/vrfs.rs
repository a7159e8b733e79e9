//! The tables, BGP sessions and BFD of each VRF in BIRD's configuration.
//!
//! A VRF needs no blackhole routes, because its routes to the packet threads outlive the daemon.

use std::fmt::{self, Write};

use holdfast_config::{AnycastConfig, VrfConfig};

use super::{Family, password_option, write_bfd, write_router};
use crate::netlink::ROUTE_PROTOCOL;

/// Writes nothing for a VRF without neighbours.
pub(super) fn write(to: &mut String, anycast: &AnycastConfig, vrf: &VrfConfig) -> fmt::Result {
    if vrf.neighbours.is_empty() {
        return Ok(());
    }
    let (name, in_vrf) = (format!("holdfast_vrf{}", vrf.id), format!("\tvrf \"{}\";\n", vrf.device));
    let (announced, table) = (VrfConfig::announced_table(vrf.vrf_id()), vrf.table);
    writeln!(to, "\n# VRF {}: the routes to announce are in kernel table {announced}.", vrf.name)?;
    write_bfd(to, anycast, &format!("{name}_bfd "), &in_vrf)?;
    let is_used = |family: &Family| vrf.neighbours.iter().any(|router| Family::of(*router) == *family);
    for family in [Family::V4, Family::V6].into_iter().filter(is_used) {
        let (channel, own, all) =
            (family.channel(), format!("{name}_own{family}"), format!("{name}_all{family}"));
        writeln!(
            to,
            "{channel} table {own};\n{channel} table {all};\n\
             protocol kernel {name}_learn{family} {{\n\tkernel table {announced};\n\tlearn;\n\tscan time 10;\n\
             \t{channel} {{ table {own}; import where krt_source = {ROUTE_PROTOCOL}; export none; }};\n}}\n\
             protocol pipe {name}_pipe{family} {{ table {all}; peer table {own}; import all; export none; }}\n\
             protocol kernel {name}_kernel{family} {{\n{in_vrf}\tkernel table {table};\n\tscan time 10;\n\
             \tmerge paths on limit 16;\n\
             \t{channel} {{ table {all}; import none; export where source = RTS_BGP; }};\n}}"
        )?;
    }
    let options = in_vrf + &password_option(vrf.password.as_ref());
    for (number, neighbour) in (1..).zip(&vrf.neighbours) {
        let peer = (*neighbour, vrf.neighbour_as.unwrap_or(anycast.neighbour_as));
        let table = format!("\t\ttable {name}_all{};\n", Family::of(*neighbour));
        write_router(to, &format!("{name}_router{number}"), peer, &options, &table)?;
    }
    Ok(())
}
