//! Certificates and the sections `[cluster]` and `[[member]]`, made by `holdfast cluster init`.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use holdfast_host::command::run;

use super::error::Result;
use super::mesh::PORT;

/// Returns each member's cluster sections. A single node has none.
///
/// Writes certificates and keys to `dir`, which must not contain any yet.
pub fn sections(
    program: &Path,
    dir: &Path,
    members: &BTreeMap<u8, Ipv4Addr>,
    witnesses: &[u8],
) -> Result<BTreeMap<u8, String>> {
    if members.len() < 2 {
        return Ok(BTreeMap::new());
    }
    let mut command = Command::new(program);
    command.args(["cluster", "init"]).arg(dir);
    command.arg("--install").arg(dir);
    for (member, address) in members {
        command.arg("--member").arg(format!("{member}={address}:{PORT}"));
    }
    for witness in witnesses {
        command.arg("--witness").arg(witness.to_string());
    }
    run(&mut command)?;
    members
        .keys()
        .map(|member| Ok((*member, fs::read_to_string(dir.join(format!("node-{member}.toml")))?)))
        .collect()
}

/// Removes all `[[member]]` sections except those of `members`. Set `join` for a node that is not yet a
/// member.
pub(crate) fn restricted(sections: &str, members: &[u8], join: bool) -> String {
    let mut parts = sections.split("\n[[member]]\n");
    let mut text = parts.next().unwrap_or_default().trim_end().to_owned();
    if join {
        text += "\njoin = true";
    }
    text.push('\n');
    let is_one = |part: &&str| members.iter().any(|member| part.starts_with(&format!("id = {member}\n")));
    for part in parts.filter(is_one) {
        text += &format!("\n[[member]]\n{part}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_config_can_be_reduced_to_some_members_and_set_to_join() {
        let sections = "[cluster]\nid = \"x\"\n\n[[member]]\nid = 1\naddress = \"a\"\n\n[[member]]\nid = 2\naddress = \"b\"\n";
        assert_eq!(restricted(sections, &[1, 2], false), sections);
        assert_eq!(
            restricted(sections, &[2], true),
            "[cluster]\nid = \"x\"\njoin = true\n\n[[member]]\nid = 2\naddress = \"b\"\n"
        );
    }
}
