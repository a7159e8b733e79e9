//! `[[mediation]]`: a device that receives the copies of a lawful intercept.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::Config;
use crate::check::check_unique_names;
use crate::keys::{choices, converted, name, section, value};
use crate::load::read::Reader;
use crate::values::AddressWithPort;

section! {
    /// `[[mediation]]`
    pub struct MediationConfig {
        /// Unique name of the device. [Intercept orders](personal-data.md#lawful-intercept) name it.
        name: String = name::<64>().example("openli").required().since(18).personal(),
        /// The device's address and UDP port, in the default VRF.
        address: SocketAddr = converted(|address: AddressWithPort<5000>| address.0).example("10.0.0.9:5000")
            .required_or((Ipv4Addr::UNSPECIFIED, 0).into()).since(18).withheld(),
        /// The header before each copied packet. `cisco`: a 32-bit intercept ID. `juniper`: a 30-bit intercept ID, and
        /// a 32-bit session ID.
        header: MirrorHeader = value().required_or(MirrorHeader::Cisco).since(18),
    }
}

choices! {
    /// The values of `[[mediation]] header`.
    pub enum MirrorHeader {
        Cisco = "cisco",
        Juniper = "juniper",
    }
}

impl MirrorHeader {
    /// The highest intercept ID that fits.
    pub const fn id_max(self) -> u32 {
        match self {
            Self::Cisco => u32::MAX,
            Self::Juniper => u32::MAX >> 2,
        }
    }
}

impl Config {
    /// The `[[mediation]]` with this name.
    pub fn mediation_device(&self, name: &str) -> Option<&MediationConfig> {
        self.mediation.iter().find(|device| device.name == name)
    }

    /// Whether the Access-Accepts of this server may order an intercept.
    pub fn server_may_intercept(&self, group: &str, server: SocketAddr) -> bool {
        let mut of_group = self.radius.iter().filter(|it| it.intercept && it.group == group);
        of_group.any(|it| it.auth_port == server.port() && it.addresses.contains(&server.ip()))
    }

    /// Whether this CoA client may order an intercept. A prefix can also cover a reseller's server.
    pub fn client_may_intercept(&self, client: IpAddr) -> bool {
        self.coa.policy.client(client).is_some_and(|it| it.intercept)
            && self.groups_of_foreign_client(client).is_none()
    }
}

pub(crate) fn check(config: &Config, reader: &Reader) {
    check_unique_names("mediation", config.mediation.iter().map(|device| device.name.as_str()), reader);
    for (index, device) in config.mediation.iter().enumerate() {
        let (key, address) = (format!("mediation[{index}].address"), device.address);
        if address.ip().is_unspecified() || address.ip().is_multicast() || address.port() == 0 {
            reader.mistake(&key, "must be the address and port of one host, such as \"10.0.0.9:5000\"");
        } else if config.mediation[..index].iter().any(|earlier| earlier.address == address) {
            reader
                .mistake(&key, "is listed twice, so an order from RADIUS could not choose; use another port");
        }
    }
    for (index, server) in config.radius.iter().enumerate() {
        if server.intercept && config.is_foreign_group(&server.group) {
            let text = "a reseller's server cannot order an intercept; remove this key, or list your own server's group in [aaa] radius";
            reader.mistake(&format!("radius[{index}].intercept"), text);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::test_config;

    fn device(name: &str, address: &str) -> String {
        format!("[[mediation]]\nname = '{name}'\naddress = '{address}'\nheader = 'cisco'\n")
    }

    #[test]
    fn device_needs_an_address_of_its_own() {
        let error = |text: String| test_config::parse(&text).unwrap_err().to_string();
        assert!(error(device("a", "224.0.0.9:5000")).contains("one host"));
        assert!(error(device("a", "10.0.0.9:5000") + &device("b", "10.0.0.9:5000")).contains("listed twice"));
    }

    #[test]
    fn reseller_can_order_nothing() {
        let server = |more: &str| {
            format!(
                "[aaa]\nradius = []\n[[radius]]\naddress = '10.0.0.5'\nsecret = 's'\ngroup = 'shop'\n{more}\n"
            )
        };
        let error = test_config::parse(&server("intercept = true")).unwrap_err().to_string();
        assert!(error.contains("a reseller's server cannot order"), "{error}");
        let config = test_config::with(&server(
            "[[coa_client]]\naddress = '10.0.0.0/24'\nsecret = 's'\nintercept = true",
        ));
        assert_eq!([5, 6].map(|host| config.client_may_intercept([10, 0, 0, host].into())), [false, true]);
    }
}
