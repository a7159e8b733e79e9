//! Asks in a terminal for the parts of the plan that no flag has given.

use std::fmt::Display;
use std::io::Write;
use std::str::FromStr;

use super::network_plan::{NetworkPlan, Router, parse_prefix};
use crate::cli::{CliError, output};

pub(super) fn ask(plan: &mut NetworkPlan) -> Result<(), CliError> {
    output::print_stderr("Separate several values with spaces. Enter accepts a default in [brackets].");
    list(
        &mut plan.members,
        "Members and their management addresses (lns-1=10.0.0.1 lns-2=10.0.0.2 ...)",
        true,
        str::parse,
    )?;
    list(&mut plan.anycast, "Anycast address that the LACs dial (192.0.2.1)", true, str::parse)?;
    routers(plan)?;
    number(&mut plan.local_as, "AS number of the members")?;
    number(&mut plan.router_as, "AS number of the routers")?;
    list(&mut plan.lacs, "Addresses or prefixes of the LACs (10.10.0.0/16)", true, parse_prefix)?;
    number(&mut plan.mtu, "MTU of the path to the LACs")?;
    list(&mut plan.pools, "IPv4 pool for the subscribers (100.64.0.0/16)", true, str::parse)?;
    if plan.all_routers().any(|router| !router.family(false).is_empty()) {
        list(&mut plan.link_prefixes, "IPv6 prefix for the subscribers' links [none]", false, str::parse)?;
        list(&mut plan.delegated_prefixes, "IPv6 prefix for delegation [none]", false, str::parse)?;
    }
    list(&mut plan.dns, "DNS servers for the subscribers", true, str::parse)?;
    list(&mut plan.radius, "RADIUS servers, the preferred one first", true, str::parse)?;
    list(
        &mut plan.protected,
        "Management networks, which subscribers must not reach [none]",
        false,
        parse_prefix,
    )
}

fn routers(plan: &mut NetworkPlan) -> Result<(), CliError> {
    let members = plan.members.len();
    let ask = |question: &str, is_required: bool| {
        let router = |word: &str| {
            Router::from_str(word).map_err(String::from).and_then(|it| it.validate(members).map(|()| it))
        };
        repeat(question, |line| values(line.replace(", ", ",").split_whitespace(), is_required, router))
    };
    if plan.all_routers().next().is_none() {
        output::print_stderr(
            "A router is its address on a network that the members share (10.1.0.1/24), or one address for each member\n\
             (10.1.1.1/24,10.1.2.1/24,10.1.3.1/24). For IPv6, append its IPv6 addresses with commas.",
        );
        plan.routers = ask("Routers that lead to both the LACs and the core [none]", false)?;
    }
    for (side, question) in [
        (&mut plan.lac_routers, "Routers towards the LACs"),
        (&mut plan.core_routers, "Routers towards the core"),
    ] {
        if plan.routers.is_empty() && side.is_empty() {
            *side = ask(question, true)?;
        }
    }
    Ok(())
}

fn list<T, E: Display>(
    known: &mut Vec<T>,
    question: &str,
    is_required: bool,
    parse: fn(&str) -> Result<T, E>,
) -> Result<(), CliError> {
    if known.is_empty() {
        *known =
            repeat(question, |line| values(line.replace(',', " ").split_whitespace(), is_required, parse))?;
    }
    Ok(())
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

fn number<T: FromStr<Err: Display> + Display + Copy>(value: &mut T, question: &str) -> Result<(), CliError> {
    let parse = |line: &str| {
        if line.is_empty() { Ok(*value) } else { line.parse().map_err(|error| format!("{line:?}: {error}")) }
    };
    *value = repeat(&format!("{question} [{value}]"), parse)?;
    Ok(())
}

/// Asks until the answer is valid.
fn repeat<T>(question: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, CliError> {
    loop {
        let mut line = String::new();
        let read =
            write!(std::io::stderr(), "{question}: ").and_then(|()| std::io::stdin().read_line(&mut line));
        if !matches!(read, Ok(1..)) {
            return Err(CliError::Failure("the input has ended, and nothing was written".to_owned()));
        }
        match parse(line.trim()) {
            Ok(value) => return Ok(value),
            Err(error) => output::print_stderr(format_args!("  {error}")),
        }
    }
}
