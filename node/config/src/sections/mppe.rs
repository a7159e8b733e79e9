//! The `mppe` setting (PPP encryption) of `[[lac]]`, `[[user]]` and `[[site]]`.

use holdfast_ppp::mppe::Mode;

use crate::keys::choices;
use crate::load::read::Reader;
use crate::{AuthMethod, Config, LacConfig};

choices! {
    /// The values of `mppe`.
    pub enum Mppe {
        Off = "off",
        Optional = "optional",
        Required = "required",
    }
}

impl Mppe {
    /// Converts the setting to the PPP link's MPPE mode.
    pub const fn mode(self) -> Mode {
        match self {
            Self::Off => Mode::Off,
            Self::Optional => Mode::Optional,
            Self::Required => Mode::Required,
        }
    }
}

/// Reports sections that enable MPPE without MS-CHAPv2, so that it could never be negotiated.
pub(crate) fn check(config: &Config, reader: &Reader) {
    const NEEDS: &str = "needs MS-CHAPv2, from which MPPE takes its keys";
    let has_ms_chap =
        |lac: &LacConfig| lac.auth.as_ref().unwrap_or(&config.ppp.auth).contains(&AuthMethod::MsChapV2);
    for (index, lac) in config.lacs.iter().enumerate() {
        if lac.mppe != Mppe::Off && !has_ms_chap(lac) {
            let section = if lac.auth.is_some() { "this [[lac]]" } else { "[ppp]" };
            reader.mistake(
                &format!("lac[{index}].mppe"),
                format!("{NEEDS}; add \"ms-chap-v2\" to auth in {section}"),
            );
        }
    }
    if config.lacs.is_empty() || config.lacs.iter().any(has_ms_chap) {
        return;
    }
    for (index, user) in config.users.iter().enumerate() {
        if user.mppe.is_some_and(|mppe| mppe != Mppe::Off) {
            reader.mistake(
                &format!("user[{index}].mppe"),
                format!("{NEEDS}; add \"ms-chap-v2\" to auth in [ppp] or in a [[lac]]"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::test_config::parse_whole;

    #[test]
    fn mppe_without_ms_chap_v2_is_an_error() {
        let parse = |auth: &str, lac: &str, user: &str| {
            let text = format!(
                "[ppp]\nauth = [\"{auth}\"]\n[[pool]]\nname = \"p\"\nprefixes = [\"100.64.0.0/24\"]\n\
                 [[lac]]\nname = \"l\"\nhost_name = \"*\"\nmppe = \"{lac}\"\n\
                 [[user]]\nname = \"u\"\npassword = \"pw\"\nmppe = \"{user}\"\n"
            );
            parse_whole(&text).map(drop)
        };
        assert_eq!(parse("ms-chap-v2", "required", "optional"), Ok(()));
        assert_eq!(parse("pap", "off", "off"), Ok(()));
        for (lac, user, key) in [("optional", "off", "lac[0].mppe"), ("off", "required", "user[0].mppe")] {
            let mistake = parse("pap", lac, user).expect_err("a mistake");
            assert!(mistake.contains(&format!("{key}: needs MS-CHAPv2")), "{mistake}");
        }
    }
}
