//! Checks that a login with `multi_line = "bond"` has the settings that bonding needs.

use holdfast_config::{AggregateTerms, Config};
use holdfast_dataplane::rate::RateLimit;
use holdfast_lns::bonding::BondObstacle;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_ppp::mppe::Mode;

/// The profile must have its policies and its MPPE mode.
///
/// # Errors
/// The reason to reject the login.
pub(crate) fn check(
    config: &Config,
    profile: &SubscriberProfile,
    is_sequenced: bool,
) -> Result<(), BondObstacle> {
    let terms = AggregateTerms { policy: &profile.grant.service.policy, ..AggregateTerms::default() };
    match () {
        () if profile.line.bond.is_none() => Ok(()),
        () if is_sequenced => Err(BondObstacle::Sequenced),
        () if profile.mppe == Some(Mode::Required) => Err(BondObstacle::Encrypted),
        () if RateLimit::new(profile.grant.service.rate_down, 0).is_none() => Err(BondObstacle::NoRate),
        () if config.polices(&terms) => Err(BondObstacle::Policed),
        () => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::policy::Policies;

    const CONFIG: &str = "[[pool]]\nname = 'p'\nprefixes = ['10.1.0.0/24']\n[[lac]]\nname = 'any'\nhost_name = '*'\n\
        [[policy]]\nname = 'policed'\nrate_down = '1M'\nrate_mode = 'police'\n\
        [[policy]]\nname = 'backup'\nmulti_line = 'backup'\n\
        [[policy]]\nname = 'bond'\nmulti_line = 'bond'\n";

    #[test]
    fn only_a_plain_line_with_a_shaped_rate_can_be_bonded() {
        let parse = |text: &str| Config::parse(Path::new("h.toml"), text, []);
        let config = parse(CONFIG).expect("valid");
        let obstacle = |names: &[&str], rate_down, mppe, is_sequenced| {
            let mut profile = SubscriberProfile::default();
            (profile.grant.service.rate_down, profile.mppe) = (rate_down, Some(mppe));
            profile.grant.service.filters = names.iter().map(|name| (*name).to_owned()).collect();
            Policies::of(&config).complete_login(&mut profile).expect("known names");
            check(&config, &profile, is_sequenced).err()
        };
        assert_eq!(obstacle(&["bond"], 64_000, Mode::Off, false), None);
        assert_eq!(obstacle(&["backup"], 0, Mode::Required, true), None);
        assert_eq!(obstacle(&["bond"], 0, Mode::Off, false), Some(BondObstacle::NoRate));
        assert_eq!(obstacle(&["bond"], 64_000, Mode::Off, true), Some(BondObstacle::Sequenced));
        assert_eq!(obstacle(&["bond"], 64_000, Mode::Required, false), Some(BondObstacle::Encrypted));
        assert_eq!(obstacle(&["policed", "bond"], 0, Mode::Off, false), Some(BondObstacle::Policed));
        assert!(parse(&format!("{CONFIG}rate_down = '1M'\nrate_mode = 'police'\n")).is_err());
    }
}
