//! Asks in a terminal for the parts of the plan that no flag has given.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io::{BufRead, Write};
use std::str::FromStr;

use super::network_plan::{NetworkPlan, Router, parse_prefix};
use crate::cli::{CliError, output};

/// The source of the answers.
struct Dialogue<R>(R);

pub(super) fn ask(plan: &mut NetworkPlan, answers: impl BufRead) -> Result<(), CliError> {
    let mut ask = Dialogue(answers);
    output::print_stderr("Separate several values with spaces. Enter accepts a default in [brackets].");
    ask.list(
        &mut plan.members,
        "Members and their management addresses (lns-1=10.0.0.1 lns-2=10.0.0.2 ...)",
        true,
        str::parse,
    )?;
    ask.list(&mut plan.anycast, "Anycast address that the LACs dial (192.0.2.1)", true, str::parse)?;
    ask.all_routers(plan)?;
    ask.number(&mut plan.local_as, "AS number of the members")?;
    ask.number(&mut plan.router_as, "AS number of the routers")?;
    ask.list(&mut plan.lacs, "Addresses or prefixes of the LACs (10.10.0.0/16)", true, parse_prefix)?;
    ask.number(&mut plan.mtu, "MTU of the path to the LACs")?;
    ask.list(&mut plan.pools, "IPv4 pool for the subscribers (100.64.0.0/16)", true, str::parse)?;
    ask.ipv6(plan)?;
    ask.list(&mut plan.dns, "DNS servers for the subscribers", true, str::parse)?;
    ask.list(&mut plan.radius, "RADIUS servers, the preferred one first", true, str::parse)?;
    ask.list(
        &mut plan.protected,
        "Management networks, which subscribers must not reach [none]",
        false,
        parse_prefix,
    )
}

impl<R: BufRead> Dialogue<R> {
    fn all_routers(&mut self, plan: &mut NetworkPlan) -> Result<(), CliError> {
        let members = plan.members.len();
        if plan.all_routers().next().is_none() {
            output::print_stderr(
                "A router is its address on a network that the members share (10.1.0.1/24), or one address for each member\n\
                 (10.1.1.1/24,10.1.2.1/24,10.1.3.1/24).",
            );
            plan.routers =
                self.routers("Routers that lead to both the LACs and the core [none]", false, members)?;
        }
        for (side, question) in [
            (&mut plan.lac_routers, "Routers towards the LACs"),
            (&mut plan.core_routers, "Routers towards the core"),
        ] {
            if plan.routers.is_empty() && side.is_empty() {
                *side = self.routers(question, true, members)?;
            }
        }
        Ok(())
    }

    fn routers(
        &mut self,
        question: &str,
        is_required: bool,
        members: usize,
    ) -> Result<Vec<Router>, CliError> {
        let router = |word: &str| {
            Router::from_str(word).map_err(String::from).and_then(|it| it.validate(members).map(|()| it))
        };
        let typed = self.repeat(question, |line| {
            values(line.replace(", ", ",").split_whitespace(), is_required, router)
        })?;
        // One address for each member, each on a network of its own, is more likely one router.
        let all = Vec::from_iter(typed.iter().flat_map(|router| router.0.iter().copied()));
        let merged = Vec::from_iter(all.chunks(members).map(|addresses| Router(addresses.to_vec())));
        let is_whole = |router: &Router| {
            let networks = BTreeSet::from_iter(
                router.family(router.0[0].addr().is_ipv4()).iter().map(|net| net.trunc()),
            );
            networks.len() == members
        };
        if members < 2 || typed.is_empty() || all.len() != typed.len() || !merged.iter().all(is_whole) {
            return Ok(typed);
        }
        let question = format!(
            "Do each {members} of these addresses belong to one router, with a link to each member [yes]"
        );
        let is_merged = self.repeat(&question, |line| match &*line.to_lowercase() {
            "" | "y" | "yes" => Ok(true),
            "n" | "no" => Ok(false),
            _ => Err("answer yes or no".to_owned()),
        })?;
        Ok(if is_merged { merged } else { typed })
    }

    fn ipv6(&mut self, plan: &mut NetworkPlan) -> Result<(), CliError> {
        self.list(
            &mut plan.link_prefixes,
            "IPv6 prefix for the subscribers' links, which get a /64 each [none]",
            false,
            str::parse,
        )?;
        self.list(
            &mut plan.delegated_prefixes,
            "IPv6 prefix from which each subscriber gets a /56 [none]",
            false,
            str::parse,
        )?;
        let is_wanted = !plan.link_prefixes.is_empty() || !plan.delegated_prefixes.is_empty();
        let (members, to_core) = (plan.members.len(), plan.routers.iter_mut().chain(&mut plan.core_routers));
        for router in to_core.filter(|router| is_wanted && router.family(false).is_empty()) {
            let question = format!(
                "IPv6 address of the router {} (2001:db8::1/64), or one for each member",
                router.0[0].addr()
            );
            let more = self.repeat(&question, |line| {
                let more =
                    Router::from_str(&Vec::from_iter(line.replace(',', " ").split_whitespace()).join(","))?;
                more.family(true).is_empty().ok_or("these must be IPv6 addresses")?;
                more.validate(members).map(|()| more)
            })?;
            router.0.extend(more.0);
        }
        Ok(())
    }

    fn list<T, E: Display>(
        &mut self,
        known: &mut Vec<T>,
        question: &str,
        is_required: bool,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<(), CliError> {
        if known.is_empty() {
            *known = self.repeat(question, |line| {
                values(line.replace(',', " ").split_whitespace(), is_required, parse)
            })?;
        }
        Ok(())
    }

    fn number<T: FromStr<Err: Display> + Display + Copy>(
        &mut self,
        value: &mut T,
        question: &str,
    ) -> Result<(), CliError> {
        let parse = |line: &str| {
            if line.is_empty() {
                Ok(*value)
            } else {
                line.parse().map_err(|error| format!("{line:?}: {error}"))
            }
        };
        *value = self.repeat(&format!("{question} [{value}]"), parse)?;
        Ok(())
    }

    /// Asks until the answer is valid.
    fn repeat<T>(
        &mut self,
        question: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, CliError> {
        loop {
            let mut line = String::new();
            let read = write!(std::io::stderr(), "{question}: ").and_then(|()| self.0.read_line(&mut line));
            if !matches!(read, Ok(1..)) {
                return Err(CliError::Failure("the input has ended, and nothing was written".to_owned()));
            }
            match parse(line.trim()) {
                Ok(value) => return Ok(value),
                Err(error) => output::print_stderr(format_args!("  {error}")),
            }
        }
    }
}

fn values<'w, T, E: Display>(
    words: impl Iterator<Item = &'w str>,
    is_required: bool,
    parse: impl Fn(&str) -> Result<T, E>,
) -> Result<Vec<T>, String> {
    let values: Vec<T> = words
        .map(|word| parse(word).map_err(|error| format!("{word:?}: {error}")))
        .collect::<Result<_, _>>()?;
    if is_required && values.is_empty() { Err("an answer is required".to_owned()) } else { Ok(values) }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    /// Returns how many addresses each router has after these answers.
    fn addresses(routers: &str, ipv6: &str) -> Vec<usize> {
        let matches = NetworkPlan::augment_args(Command::new("setup")).get_matches_from(["setup"]);
        let mut plan = NetworkPlan::from_arg_matches(&matches).expect("no flag is required");
        let answers = format!(
            "a=10.0.0.1 b=10.0.0.2 c=10.0.0.3\n192.0.2.1\n{routers}\n\n\n10.10.0.0/16\n\n100.64.0.0/16\n{ipv6}\n192.0.2.53\n10.0.0.5\n\n"
        );
        ask(&mut plan, answers.as_bytes()).expect("the answers suffice");
        plan.validate().expect("the plan is complete");
        plan.routers.iter().map(|router| router.0.len()).collect()
    }

    #[test]
    fn addresses_on_separate_links_are_one_router_and_ipv6_is_always_offered() {
        let links = "10.1.1.1/24 10.1.2.1/24 10.1.3.1/24";
        assert_eq!(addresses(&format!("{links}\n"), "\n"), [3]);
        assert_eq!(addresses(&format!("{links}\nno"), "\n"), [1, 1, 1]);
        assert_eq!(addresses("10.1.0.1/24 10.1.0.2/24 10.1.0.3/24", "\n"), [1, 1, 1]);
        assert_eq!(addresses("10.1.0.1/24", "2001:db8:100::/48\n\n10.0.0.1/24\n2001:db8::1/64"), [2]);
    }
}
