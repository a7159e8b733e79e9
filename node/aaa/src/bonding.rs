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
pub fn check(config: &Config, profile: &SubscriberProfile, is_sequenced: bool) -> Result<(), BondObstacle> {
    let terms = AggregateTerms {
        policy: &profile.service.policy,
        ..AggregateTerms::default()
    };
    match () {
        () if profile.line.bond.is_none() => Ok(()),
        () if is_sequenced => Err(BondObstacle::Sequenced),
        () if profile.mppe == Some(Mode::Required) => Err(BondObstacle::Encrypted),
        () if RateLimit::new(profile.service.rate_down, 0).is_none() => Err(BondObstacle::NoRate),
        () if config.polices(&terms) => Err(BondObstacle::Policed),
        () => Ok(()),
    }
}
