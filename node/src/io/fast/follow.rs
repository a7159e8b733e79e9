//! Follows the host's interfaces, routes and neighbours, and opens to the fast path what has been tried.
//!
//! A card is open only while neighbours answer what is sent there as forwarded packets leave. Everything else of the network the kernel looks up
//! for each packet itself, so a look may come some seconds late.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use super::callers::Callers;
use super::cards::{self, Exit};
use super::hook::Hook;
use super::kernel::{FastError, in_words};
use super::ports::{Ports, index_of};
use super::surroundings::Surroundings;
use super::trial::{Asked, Trial};
use super::{features, obstacles, probe};
use crate::io::clock;
use crate::io::netlink::{Link, Netlink};

/// How often is looked.
const LOOK: Duration = Duration::from_secs(5);
/// The same while a card is tried, for so many looks.
const SOON: Duration = Duration::from_secs(1);
const SOON_LOOKS: u32 = 30;
/// For how long a card has the program that no route names any more: many pause when they take it again.
const KEEP: Duration = Duration::from_secs(600);
/// Looks in a row that find nothing out, after which all is closed.
const BLIND_LOOKS: u32 = 3;
/// Octets up to which drivers have a frame in one piece of memory; older ones take no program beyond that.
const PLAIN_MTU: u32 = 3000;
/// Neighbours whom the kernel is told to ask at each look.
const CONFIRMED_MAX: usize = 4096;

/// What the fast path does, in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The cards by which packets leave. None: it is off.
    pub cards: Vec<String>,
    /// Why not by others, or why by none.
    pub why: Option<String>,
}

impl fmt::Display for Standing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let why = self.why.as_deref();
        match (self.cards.is_empty(), why) {
            (true, why) => write!(f, "off: {}", why.unwrap_or("no interface has been tested yet")),
            (false, None) => write!(f, "active on {}", self.cards.join(", ")),
            (false, Some(why)) => {
                write!(
                    f,
                    "active on {}, but not on all interfaces: {why}",
                    self.cards.join(", ")
                )
            }
        }
    }
}

/// See the module.
pub struct Follower {
    /// The interfaces that an operator has named; none: those that routes name.
    named: Vec<String>,
    tun: String,
    tun_index: u32,
    ports: Ports,
    /// Cards with the program.
    cards: BTreeMap<u32, Card>,
    /// Cards that do not take it, as they were then.
    refused: BTreeMap<u32, (Link, String)>,
    /// Why the kernel sends no probes, if it has refused one: it is not asked again.
    no_probes: Option<String>,
    /// Looks in a row that have found nothing out.
    blind: u32,
}

/// A card with the program.
#[derive(Debug, Default)]
struct Card {
    name: String,
    /// When it was last wanted, since boot.
    wanted: Duration,
    trial: Trial,
    looks: u32,
    exits: BTreeSet<Exit>,
}

impl Follower {
    /// Subscribers' packets come into the kernel's routing by `tun`.
    pub fn new(named: &[String], tun: &str, ports: Ports) -> Result<Self, FastError> {
        Ok(Self {
            named: named.to_vec(),
            tun: tun.to_owned(),
            tun_index: index_of(tun)?,
            ports,
            cards: BTreeMap::new(),
            refused: BTreeMap::new(),
            no_probes: None,
            blind: 0,
        })
    }

    /// Looks once, and does what there is to do. `None`: the kernel was too busy to answer, so all stays as it is.
    pub fn look(&mut self, callers: &Callers) -> Option<Standing> {
        // Who takes over cannot wait for the next look.
        let attempts = if self.ports.has_left() { BLIND_LOOKS } else { 1 };
        let standing = (0..attempts).find_map(|_| self.settle(callers))?;
        // Last, so that the first packet to meet our program finds its exit.
        let refusing = self.ports.relieve();
        self.detach(refusing);
        Some(standing)
    }

    /// What holds the program to cards.
    pub fn hooks(&self) -> Vec<Hook> {
        let with_state = |hook: &Hook| Hook {
            is_open: self
                .cards
                .get(&hook.card)
                .is_some_and(|card| !card.exits.is_empty()),
            ..hook.clone()
        };
        self.ports.hooks().map(with_state).collect()
    }

    fn settle(&mut self, callers: &Callers) -> Option<Standing> {
        if self.named.is_empty() && callers.subscribers.is_empty() {
            return Some(self.close_all("no subscriber is online".to_owned()));
        }
        let around = Surroundings::look(callers, self.tun_index)
            .and_then(|around| self.obstacle(&around.links).map(|obstacle| (around, obstacle)));
        self.blind = if around.is_err() { self.blind + 1 } else { 0 };
        let judged = match around {
            Ok((_, Some(obstacle))) => Err(format!(
                "{obstacle}; the fast path would bypass this (to enable it anyway, list the interfaces in \
                 [tun] fast_path)"
            )),
            Ok((around, None)) => self.choose(&around).map(|chosen| (around, chosen)),
            Err(_) if self.blind < BLIND_LOOKS => return None,
            Err(error) => Err(format!(
                "cannot read the network configuration from the kernel: {error}"
            )),
        };
        let (around, (wanted, mut why)) = match judged {
            Ok(judged) => judged,
            Err(why) => return Some(self.close_all(why)),
        };
        for card in &wanted {
            if let Err(refusal) = self.serve(*card, &around) {
                why.get_or_insert(refusal);
            }
        }
        self.close(|card| !wanted.contains(&card));
        self.let_go(&around.links);
        self.confirm(&around);
        self.ports.set_needs_tun(around.routes_by_interface);
        let open = self.cards.values().filter(|card| !card.exits.is_empty());
        let cards = open.map(|card| card.name.clone()).collect();
        Some(Standing { cards, why })
    }

    /// How long the next look can wait.
    pub fn pause(&self) -> Duration {
        let is_tried = |card: &Card| card.exits.is_empty() && card.looks < SOON_LOOKS;
        if self.cards.values().any(is_tried) {
            SOON
        } else {
            LOOK
        }
    }

    /// What forwarded packets would miss. Who has named his cards knows.
    fn obstacle(&self, links: &[Link]) -> io::Result<Option<String>> {
        match self.named.is_empty() {
            true => Ok(obstacles::find(&self.tun)?.or_else(|| cards::shaping(self.tun_index, links))),
            false => Ok(None),
        }
    }

    /// The cards to use, and why not others.
    fn choose(&self, around: &Surroundings) -> Result<(BTreeSet<u32>, Option<String>), String> {
        if !self.named.is_empty() {
            return Ok(self.find_named(&around.links));
        }
        let cards = cards::choose(&around.sides, &around.links, |card| self.unfit(card))?;
        Ok((cards, None))
    }

    /// Those that an operator has named, and what is wrong with others.
    fn find_named(&self, links: &[Link]) -> (BTreeSet<u32>, Option<String>) {
        let (mut found, mut why) = (BTreeSet::new(), None);
        for name in &self.named {
            let link = links.iter().find(|link| link.name == *name);
            let card = link.map_or_else(
                || Err(format!("{name}: no such interface")),
                |link| cards::below(link.index, links),
            );
            let fit = card.and_then(|card| match self.unfit(card) {
                Some(why) => Err(format!("{}: {why}", card.name)),
                None => Ok(card.index),
            });
            match fit {
                Ok(card) => {
                    found.insert(card);
                    why = why.or_else(|| cards::unusable_vlan(card, links));
                }
                Err(refusal) => drop(why.get_or_insert(refusal)),
            }
        }
        (found, why)
    }

    /// Why a card cannot be used, as far as is known without trying.
    fn unfit(&self, card: &Link) -> Option<String> {
        let has_ours = self.ports.has(card.index) || self.ports.left_at(card.index).is_some();
        if card.program != 0 && !has_ours {
            return Some("another XDP program is attached".to_owned());
        }
        // Of others it is known when they have the program.
        if (has_ours || card.kind == "veth") && features::sends_redirected(card.index) == Some(false) {
            return Some(does_not_send(card));
        }
        let (before, why) = self.refused.get(&card.index)?;
        (before == card).then(|| why.clone())
    }

    /// Gives a card the program, tries it, and opens it when it has stood the trial.
    fn serve(&mut self, index: u32, around: &Surroundings) -> Result<(), String> {
        let mut links = around.links.iter();
        let link = links
            .find(|link| link.index == index)
            .expect("it was chosen of them");
        let in_place = |why: String| format!("{}: {why}", link.name);
        let taken = self.take(link, &around.links);
        taken.map_err(|why| {
            self.ports.detach(index);
            self.cards.remove(&index);
            self.refused.insert(index, (link.clone(), why.clone()));
            in_place(why)
        })?;
        let mut exits = cards::exits(index, &around.links);
        let passed = match self.named.is_empty() {
            true => {
                exits.retain(|exit| cards::shaping(exit.interface, &around.links).is_none());
                self.try_out(link, &exits, around)
            }
            false => Ok(()),
        };
        self.show(index, if passed.is_ok() { exits } else { Vec::new() })
            .and(passed)
            .map_err(in_place)
    }

    fn take(&mut self, link: &Link, links: &[Link]) -> Result<(), String> {
        let ears = cards::ears(link, links);
        let address = link.address.ok_or("not an Ethernet interface")?;
        if !self.ports.has(link.index) {
            let attached = self.ports.attach(link.index, ears, address);
            attached.map_err(|why| match link.mtu > PLAIN_MTU {
                true => format!(
                    "{why}; the MTU is {}, and some drivers do not support XDP above {PLAIN_MTU}",
                    link.mtu
                ),
                false => why,
            })?;
            if features::sends_redirected(link.index) == Some(false) {
                return Err(does_not_send(link));
            }
        } else {
            self.ports.hear(link.index, ears, address)?;
        }
        let card = self.cards.entry(link.index).or_default();
        if self.ports.left_at(link.index).is_some_and(|hook| hook.is_open) {
            card.trial = Trial::stood();
        }
        card.name.clone_from(&link.name);
        card.wanted = clock::since_boot();
        card.looks = card.looks.saturating_add(1);
        Ok(())
    }

    /// Whether somebody answers what is sent there; asks again.
    fn try_out(&mut self, link: &Link, exits: &[Exit], around: &Surroundings) -> Result<(), String> {
        let asked = self.ask(link, &around.whom_to_ask(exits));
        let answers = self.ports.answers(link.index);
        let sends = features::sends_redirected(link.index);
        let card = self.cards.get_mut(&link.index).expect("it has been taken");
        card.trial.judge(answers, &asked, sends)
    }

    fn ask(&mut self, link: &Link, neighbours: &[(Exit, Ipv4Addr)]) -> Asked {
        for (exit, neighbour) in neighbours {
            if let Some(why) = &self.no_probes {
                return Asked::Refused(why.clone());
            }
            let own = link.address.unwrap_or_default();
            let sent = self
                .ports
                .probe(link.index, &probe::frame(own, exit.vlan, *neighbour));
            let Err(error) = sent else {
                continue;
            };
            let why = format!("cannot send ARP probes: {error}");
            if error.kind() == io::ErrorKind::PermissionDenied {
                tracing::info!("fast path: {why}");
                self.no_probes = Some(why.clone());
            }
            return Asked::Refused(why);
        }
        let first = neighbours.first();
        first.map_or(Asked::Nobody, |(_, neighbour)| Asked::Somebody(*neighbour))
    }

    /// Packets leave by these ways of a card, and by no others.
    fn show(&mut self, index: u32, exits: Vec<Exit>) -> Result<(), String> {
        let card = self.cards.get_mut(&index).expect("it has been taken");
        let exits = BTreeSet::from_iter(exits);
        self.ports.close(card.exits.difference(&exits).copied());
        card.exits.retain(|exit| exits.contains(exit));
        for exit in exits {
            if !card.exits.contains(&exit) {
                self.ports.open(exit).map_err(in_words)?;
                card.exits.insert(exit);
            }
        }
        Ok(())
    }

    /// No packet leaves by these cards any more. They keep the program for a while.
    fn close(&mut self, is_meant: impl Fn(u32) -> bool) {
        let cards = self.cards.iter_mut().filter(|(index, _)| is_meant(**index));
        let open = cards.flat_map(|(_, card)| std::mem::take(&mut card.exits));
        self.ports.close(open.collect::<Vec<_>>());
    }

    fn close_all(&mut self, why: String) -> Standing {
        self.close(|_| true);
        self.let_go(&[]);
        let cards = Vec::new();
        Standing {
            cards,
            why: Some(why),
        }
    }

    /// Cards that are gone, and those that have not been wanted for long.
    fn let_go(&mut self, links: &[Link]) {
        let now = clock::since_boot();
        let is_there = |index: &u32| links.is_empty() || links.iter().any(|link| link.index == *index);
        self.refused.retain(|index, _| is_there(index));
        let is_over = |(index, card): &(&u32, &Card)| !is_there(index) || now > card.wanted + KEEP;
        let over: Vec<u32> = self
            .cards
            .iter()
            .filter(is_over)
            .map(|(index, _)| *index)
            .collect();
        self.detach(over);
    }

    fn detach(&mut self, cards: Vec<u32>) {
        for index in cards {
            let card = self.cards.remove(&index).unwrap_or_default();
            self.ports.close(card.exits);
            self.ports.detach(index);
        }
    }

    /// The kernel sees no packet for neighbours to whom the fast path alone sends, so it would never ask whether they still have their address,
    /// and would forget them a minute after it last had one.
    fn confirm(&self, around: &Surroundings) {
        let exits = self.cards.values().flat_map(|card| &card.exits);
        let exits: BTreeSet<u32> = exits.map(|exit| exit.interface).collect();
        let learnt = around.learnt().into_iter();
        let used = learnt.filter(|neighbour| exits.contains(&neighbour.interface));
        let Ok(mut netlink) = Netlink::open() else {
            return;
        };
        for neighbour in used.take(CONFIRMED_MAX) {
            // Forgotten meanwhile: then it is looked for anew.
            let _ = netlink.confirm(neighbour);
        }
    }
}

fn does_not_send(card: &Link) -> String {
    match card.kind.as_str() {
        "veth" => "the veth peer does not accept XDP-redirected frames (enable GRO on the peer: \
                   ethtool -K PEER gro on)"
            .to_owned(),
        _ => "the driver cannot transmit XDP-redirected frames".to_owned(),
    }
}
