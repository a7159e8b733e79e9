//! L2TPv3 with real processes in two network namespaces.

mod bed;
mod foreign;
mod scripted;
mod sites;

use std::path::Path;

use super::parallel::side_by_side;
use super::{Context, Outcome};
use crate::lab::apt;
use crate::lab::error::Result;

type Test = (&'static str, fn(&Path) -> Result<()>);

const TESTS: &[Test] = &[
    ("sites over IPv4 survive restarts and a new secret", |program| {
        sites::between_two_nodes(program, false)
    }),
    ("sites over IPv6 survive restarts and a new secret", |program| {
        sites::between_two_nodes(program, true)
    }),
    (
        "tshark accepts the digests only with the right secret",
        foreign::tshark,
    ),
    ("a control connection with SoftEther", foreign::softether),
    ("V-10: a wrong secret is reported", sites::wrong_secret),
    (
        "V-18, V-19, V-40: repeated SCCRQs and circuit status across a restart",
        scripted::across_a_restart,
    ),
];

pub fn run(context: &Context) -> Outcome {
    if let Err(error) = apt::install_missing(&[("ping", "iputils-ping"), ("tshark", "tshark")]) {
        return Outcome::single("packages", Err(error.to_string()));
    }
    let tests: Vec<_> = TESTS
        .iter()
        .filter(|(name, _)| name.contains(&context.filter))
        .collect();
    context.with_node(|program| {
        let run =
            |(name, test): &&Test| Outcome::single(name, test(program).map_err(|error| error.to_string()));
        side_by_side(&tests, 3, run).into_iter().collect()
    })
}
