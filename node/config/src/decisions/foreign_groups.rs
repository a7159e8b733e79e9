//! Decides which RADIUS groups may belong to a reseller, and which sessions their servers may change by CoA.

use std::net::IpAddr;

use crate::Config;
use crate::sections::aaa_radius_realm::DEFAULT_GROUP;

impl Config {
    /// Whether only a realm or a LAC uses this group. Local users have the empty group.
    pub(crate) fn is_foreign_group(&self, group: &str) -> bool {
        !["", DEFAULT_GROUP].contains(&group) && !self.aaa.radius.iter().any(|own| own == group)
    }

    /// Returns the groups of the RADIUS server at the address of a CoA client, if all of them are foreign. The client
    /// may then change only their sessions.
    pub fn groups_of_foreign_client(&self, client: IpAddr) -> Option<Vec<String>> {
        let servers = self.radius.iter().filter(|server| server.addresses.contains(&client.to_canonical()));
        let groups = Vec::from_iter(servers.map(|server| server.group.clone()));
        (!groups.is_empty() && groups.iter().all(|group| self.is_foreign_group(group))).then_some(groups)
    }
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    #[test]
    fn only_a_server_without_an_own_group_is_a_foreign_client() {
        let server = |(group, last)| {
            format!("[[radius]]\ngroup = '{group}'\naddress = '192.0.2.{last}'\nsecret = 's'\n")
        };
        let servers =
            String::from_iter([("default", 1), ("shop", 2), ("shop", 1), ("backup", 3)].map(server));
        let config = test_config::with(&format!("{servers}[[realm]]\nname = 'shop'\nradius = ['shop']\n"));
        let groups = [1, 2, 3, 4].map(|last| config.groups_of_foreign_client([192, 0, 2, last].into()));
        assert_eq!(groups, [None, Some(vec!["shop".to_owned()]), None, None]);
    }
}
