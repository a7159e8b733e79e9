//! Gives each user's reply to the code of a real login, and compares the outcome with what the reply asks for.

use holdfast_aaa::authorization::Refusal;
use holdfast_aaa::fixed_networks::AssignmentError;
use holdfast_aaa::radius::Packet;
use holdfast_aaa::radius::attribute_results::{AttributeResult, Outcome};
use holdfast_aaa::radius::dry_run::{DryRun, Failure, WITHHELD};
use holdfast_aaa::radius::rates_and_filters::AttributeContext;
use holdfast_aaa::radius::reply::{AccessRequestInfo, OwnEndpoints};
use holdfast_aaa::{LocalUsers, Policies};
use holdfast_config::radius_attributes::Action;
use holdfast_config::{Config, LocalUse};
use holdfast_lns::dialling::endpoint::LnsAddressOrHostname;
use holdfast_lns::subscriber_profile::SubscriberProfile;
use holdfast_telemetry::dates::WallTime;

use crate::accounts::Accounts;
use crate::encode;
use crate::merge::{Answer, Server};
use crate::report::Verdict::{Changed, NotJudged, Rejected, Same};
use crate::report::{Findings, Report};
use crate::stubs::{self, Missing, Section, Stubs};
use crate::whole_set::{Assignments, has_fixed_network};

/// What an audit assumes about each login.
#[derive(Clone, Copy, Debug)]
pub struct Circumstances<'a> {
    pub config: &'a Config,
    /// The name of the `[[lac]]`, or an empty text.
    pub lac: &'a str,
    pub time: WallTime,
    pub table_version: u32,
}

struct Judge<'a> {
    given: Circumstances<'a>,
    policies: &'a Policies,
    local_users: Option<LocalUsers>,
    findings: Findings,
    stubs: Stubs,
    assignments: Assignments,
}

/// Recognizes this LNS by the addresses in its configuration, because an audit resolves no names.
#[derive(Debug)]
struct Configured<'a>(&'a Config);

impl OwnEndpoints for Configured<'_> {
    fn has(&self, endpoint: &LnsAddressOrHostname) -> bool {
        endpoint.address().is_some_and(|address| self.0.is_own_endpoint(address, &[]))
    }
}

/// Judges all users, and calls `progress` after each.
pub fn audit(accounts: Accounts, given: Circumstances<'_>, mut progress: impl FnMut()) -> Report {
    let (server, config) = (Server::new(accounts), given.config);
    let mut judge = Judge {
        given,
        policies: &Policies::of(config),
        local_users: (config.aaa.local == LocalUse::First).then(|| LocalUsers::from_config(config)),
        findings: Findings::default(),
        stubs: Stubs::default(),
        assignments: Assignments::default(),
    };
    for (index, (name, user)) in server.accounts.users.iter().enumerate() {
        // The users of a section with a percentage, or without a list, are about to move here.
        let forward = config.forward(given.lac, Some(name.as_bytes()));
        if let Some(forward) =
            forward.filter(|it| !user.is_nameless && it.percent.is_none() && !it.takes_any_name())
        {
            judge.findings.add(index, Same, format!("switched by [[forward]] {:?}", forward.name), "");
            progress();
            continue;
        }
        let packet = server.answer(index).and_then(|answer| match answer {
            Answer::Accept(reply) => encode::access_accept(&reply).map(Some),
            Answer::Reject => Ok(None),
        });
        match packet {
            Ok(Some(packet)) => match judge.login(index, if user.is_nameless { "" } else { name }, &packet) {
                Some(profile) if !user.is_nameless => judge.assignments.add(index, &profile),
                Some(profile) if has_fixed_network(&profile) => {
                    let cause = "the reply has a fixed network but no User-Name, so it cannot be compared with others";
                    judge.findings.add(index, NotJudged, cause, "");
                }
                _ => {}
            },
            Ok(None) => judge.findings.add(index, Same, "the server rejects the login", ""),
            Err(why) => judge.findings.add(index, NotJudged, why, ""),
        }
        progress();
    }
    let Accounts { users, bad_lines, bad_line_count, .. } = server.accounts;
    let names = Vec::from_iter(users.into_keys().map(String::from));
    judge.assignments.check(config, &names, &mut judge.findings);
    let mut report = judge.findings.into_report(names.into_iter());
    report.counts.bad_lines = bad_line_count;
    Report { bad_lines, stubs: judge.stubs.to_toml(), ..report }
}

impl Judge<'_> {
    /// Returns the profile of a session that Holdfast would serve itself.
    fn login(&mut self, user: usize, name: &str, packet: &[u8]) -> Option<Box<SubscriberProfile>> {
        let Circumstances { config, lac, time, table_version } = self.given;
        let group = match config.radius_groups(lac, name.as_bytes()) {
            [first, ..] => first,
            // The file may be a draft.
            [] if config.radius.is_empty() => "default",
            [] => {
                self.findings.add(user, Rejected, "no RADIUS server is configured for the user's realm", "");
                return None;
            }
        };
        if self.local_users.as_ref().is_some_and(|local| local.knows(name.as_bytes())) {
            self.findings.add(user, Changed, "a [[user]] of this name takes precedence over RADIUS", "");
        }
        let request = AccessRequestInfo {
            name: name.as_bytes(),
            user: name,
            ms_chap: false,
            group,
            passes_on: config.aaa.forward,
            this_lns: &Configured(config),
            context: AttributeContext {
                policies: self.policies,
                settings: &config.aaa.attributes,
                time,
                table_version,
            },
        };
        let run = DryRun::of(&Packet::parse(packet).expect("it was just built"), &request, config, lac);
        let vrf = run.findings.iter().find_map(stubs::vrf_of);
        let mut is_explained = false;
        for finding in &run.findings {
            is_explained |= self.note_attribute(user, finding, vrf);
        }
        match run.result {
            Ok(profile) if !profile.next.is_empty() => {
                self.findings.add(user, Same, format!("switched to {}", profile.next[0].endpoint), "");
            }
            Ok(profile) => {
                for withheld in &profile.withheld {
                    self.findings.add(
                        user,
                        Changed,
                        format!("a value is withheld: {}", withheld.detail),
                        &withheld.value,
                    );
                }
                return Some(profile);
            }
            Err(_) if is_explained => {}
            Err(Failure::Login(Refusal::Network(AssignmentError::Network { net, why }))) => {
                self.findings.add(
                    user,
                    Rejected,
                    format!("an address or route cannot be assigned: {why}"),
                    &net.to_string(),
                );
            }
            Err(other) => self.findings.add(user, Rejected, other.to_string(), ""),
        }
        None
    }

    /// Returns whether the attribute rejects the login.
    fn note_attribute(&mut self, user: usize, finding: &AttributeResult<'_>, vrf: Option<&str>) -> bool {
        let has_fallback = self.given.config.aaa.unknown_policy.is_some();
        let missing = Missing::of(finding, self.given.config);
        let verdict = match (&finding.outcome, &missing) {
            (Outcome::UnknownName(_), _) if has_fallback => Changed,
            (Outcome::UnknownName(_) | Outcome::Rejected(_), _) => Rejected,
            (_, Some(Missing { section: Section::Pool, .. })) if is_ipv4(finding) => Rejected,
            // The operator has declared it needless, which does not hold for what Holdfast knows to have an effect.
            (Outcome::IgnoredOnPurpose, _)
                if matches!(finding.item.action, Action::Ignore | Action::Harmless) =>
            {
                return false;
            }
            // The profile lists what is withheld, with the reason.
            (Outcome::Applied | Outcome::Ignored(WITHHELD), None) => return false,
            _ if finding.is_needless() => return false,
            _ => Changed,
        };
        let cause = match &missing {
            Some(Missing { section, name, .. }) => {
                format!("the configuration has no [[{}]] {name:?}", section.name())
            }
            None => finding.to_string(),
        };
        self.findings.add(user, verdict, cause, "");
        missing.into_iter().for_each(|missing| self.stubs.add(missing, vrf));
        verdict == Rejected
    }
}

fn is_ipv4(finding: &AttributeResult<'_>) -> bool {
    matches!(finding.item.action, Action::Network(kind) if kind.family() == Some(holdfast_config::radius_attributes::Family::V4))
}
