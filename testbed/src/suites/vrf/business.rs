//! A bonded customer with a filter and a quota in a VRF goes through a silent line, a failover, a lost quorum and a
//! node replacement. FreeRADIUS's records must then pass the standing checks on bills.

use std::fs;
use std::process::Command;
use std::time::Duration;

use holdfast_api::{QualityQueryTarget, Reply, Request};
use holdfast_host::{Error, Result, command};
use holdfast_lab::cluster::standing_checks::billing;
use holdfast_lab::cluster::standing_checks::meter::OneWayTraffic;
use holdfast_lab::cluster::standing_checks::timeline::{LabSnapshot, ProcessStatus, Timeline};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::{FreeRadius, SECRET};
use holdfast_lab::node_api;

use super::bonded_customer::{ADDRESS, BondedCustomer, PACKET_BYTES, PORTS, ROUND, USERS};
use super::scenarios::{restart, wait_until_serving};
use super::topology::{LAC, NETWORKS, VrfTopology};
use super::traffic::{ALL_FLOWS, Traffic};
use crate::suites::keeper::wait_for;

/// The upload quota of each line. The faults use about half of it.
const QUOTA_BYTES: u64 = 2_000_000;
/// The load that uses up the rest.
const FINAL_UPLOADS_PER_ROUND: usize = 10;
const OVERSHOOT_MAX: Duration = Duration::from_secs(10);
/// Longer than the time whose traffic a kill may cost, so that each node has traffic that must be billed.
const PHASE: Duration = Duration::from_secs(10);

struct Run<'a> {
    bed: &'a mut VrfTopology,
    traffic: &'a Traffic,
    customer: BondedCustomer,
    lab: LabSnapshot,
    timeline: Timeline,
}

pub(super) fn run(bed: &mut VrfTopology, traffic: &Traffic) -> Result<()> {
    let radius = start_radius(bed)?;
    let customer = BondedCustomer::connect(bed)?;
    let mut run = Run { bed, traffic, customer, lab: LabSnapshot::default(), timeline: Timeline::default() };
    (1..=3).for_each(|node| run.record(node, ProcessStatus::Running(0)));
    run.route_through(1, 1)?;
    run.expect_lines("bonded", [true; 2])?;
    run.customer.state().silent_line = Some(1);
    run.expect_lines("one line silent", [true, false])?;
    run.customer.state().silent_line = None;
    run.expect_lines("the line is back", [true; 2])?;
    run.kill(1)?;
    run.route_through(2, 2)?;
    run.expect_service("failover")?;
    run.kill(3)?;
    std::thread::sleep(PHASE);
    run.expect_lines("no quorum", [true; 2])?;
    restart(&mut run.bed.members[2])?;
    run.record(3, ProcessStatus::Running(1));
    replace_first_node(run.bed)?;
    run.lab.members.remove(&1);
    run.record(4, ProcessStatus::Running(0));
    run.route_through(1, 4)?;
    run.expect_service("node replaced")?;
    run.expect_graphs()?;
    run.customer.state().uploads_per_round = FINAL_UPLOADS_PER_ROUND;
    wait_for("the end of the quotas", || Ok(run.customer.state().has_ended == [true; 2]))?;
    expect_that(!run.customer.state().has_passed_filter, || "a denied packet has arrived".to_owned())?;
    (0..USERS.len()).try_for_each(|line| run.check_bill(&radius, line))
}

impl Run<'_> {
    fn record(&mut self, node: u8, status: ProcessStatus) {
        self.lab.members.insert(node, status);
        self.timeline.record(self.customer.state().started.elapsed(), self.lab.clone());
    }

    fn kill(&mut self, node: u8) -> Result<()> {
        self.record(node, ProcessStatus::Crashed);
        self.bed.members[usize::from(node) - 1].node.kill()
    }

    /// Static routes make it known which member forwards the customer's packets.
    fn route_through(&self, host: u8, node: u8) -> Result<()> {
        self.bed.route_to(host)?;
        self.bed.routers[1].ip(&format!("route replace {ADDRESS} via 10.2.{host}.2"))?;
        // The server counts its packets once per round.
        std::thread::sleep(2 * ROUND);
        self.customer.state().node = node;
        Ok(())
    }

    /// Waits for a second in which exactly these lines carry uploads and downloads.
    fn expect_lines(&self, step: &str, are_used: [bool; 2]) -> Result<()> {
        let transfers =
            |way: &OneWayTraffic| way.forwarded.iter().filter(|one| one.bytes == PACKET_BYTES as u64).count();
        let counts =
            || self.customer.state().lines.each_ref().map(|line| [&line.up, &line.down].map(transfers));
        wait_for(step, || {
            let before = counts();
            std::thread::sleep(10 * ROUND);
            let after = counts();
            Ok((0..2).all(|line| (0..2).all(|way| (after[line][way] > before[line][way]) == are_used[line])))
        })
    }

    fn expect_service(&self, step: &str) -> Result<()> {
        self.traffic.expect(step, &NETWORKS, ALL_FLOWS)?;
        std::thread::sleep(PHASE);
        self.expect_lines(step, [true; 2])
    }

    fn expect_graphs(&self) -> Result<()> {
        USERS.iter().try_for_each(|user| {
            let of = QualityQueryTarget::Line { user: (*user).to_owned(), line: None };
            let replies = node_api::send_request(&self.bed.members[1].node.socket(), Request::Series { of, seconds: 3_600 });
            let has_probes = matches!(replies.as_deref(), Ok([Reply::Series(series), ..]) if series.bins.iter().any(|bin| bin.probes > 0));
            expect_that(has_probes, || format!("{user} has no graph: {replies:?}"))
        })
    }

    fn check_bill(&self, radius: &FreeRadius, line: usize) -> Result<()> {
        let (user, mut records) = (USERS[line], Vec::new());
        wait_for("the Stop", || {
            records = radius.accounting();
            records.retain(|record| record.get("User-Name").is_some_and(|name| name == user));
            Ok(records.iter().any(|record| record["Acct-Status-Type"] == "Stop"))
        })?;
        let sessions = Vec::from_iter(billing::by_session(&records).into_values());
        expect_that(sessions.len() == 1, || format!("{user} has several sessions: {records:?}"))?;
        let (stop, mut faults) =
            (sessions[0].record("Stop").expect("it has arrived"), sessions[0].inconsistencies());
        let [up, down] = billing::balances(stop, &self.customer.state().lines[line], &self.timeline);
        println!("    {user}: {up:?}, {down:?}");
        faults.extend(up.violation().into_iter().chain(down.violation()));
        let overshoot =
            OVERSHOOT_MAX.div_duration_f32(ROUND) as usize * FINAL_UPLOADS_PER_ROUND * PACKET_BYTES;
        let is_at_quota = up.billed >= QUOTA_BYTES && up.forwarded <= QUOTA_BYTES + overshoot as u64;
        faults.extend((!is_at_quota).then(|| "the session has not ended at its quota".to_owned()));
        expect_that(faults.is_empty(), || format!("{user}: {faults:?}"))
    }
}

fn start_radius(bed: &VrfTopology) -> Result<FreeRadius> {
    let users = USERS.map(|user| {
        format!(
            "{user} Cleartext-Password := \"pw\"\n\tFramed-IP-Address = {ADDRESS},\n\tFilter-Id = \"bonded\",\n\
             \tCisco-AVPair += \"ip:vrf-id=red\",\n\tCisco-AVPair += \"holdfast:line-group=acme\",\n\
             \tAcct-Interim-Interval = 60,\n\tMikrotik-Recv-Limit = {QUOTA_BYTES}\n"
        )
    });
    let radius = FreeRadius::start_on(&bed.switch, LAC.parse().expect("an address"), &users.concat())?;
    let sections = format!(
        "[aaa]\nlocal = 'first'\n[[radius]]\naddress = '{LAC}'\nsecret = '{SECRET}'\n\
         [[filter]]\nname = 'port'\nrules = ['deny in udp from any to any {}', 'permit both ip from any to any']\n\
         [[policy]]\nname = 'bonded'\nrate_down = '200k'\nmulti_line = 'bond'\nfilters = ['port']\n",
        PORTS[1]
    );
    bed.members.iter().try_for_each(|member| member.node.reload(|config| config + &sections))?;
    Ok(radius)
}

/// Replaces the dead node 1 with node 4 on the same host, as docs/operations.md describes.
fn replace_first_node(bed: &mut VrfTopology) -> Result<()> {
    let keys = bed.keys();
    let (first, others) = bed.members.split_first_mut().expect("three members");
    let renumber = |config: String| config.replace("id = 1\naddress", "id = 4\naddress");
    first.end_keeper()?;
    fs::remove_dir_all(first.node.data_dir()).map_err(Error::unmet)?;
    others[0].cli("cluster remove 1")?;
    command::run(
        Command::new(&first.node.program).args(["cluster", "certificate", "--node", "4"]).arg(keys),
    )?;
    others.iter().try_for_each(|member| member.node.reload(renumber))?;
    let config = renumber(fs::read_to_string(first.node.config_file()).map_err(Error::unmet)?)
        .replace("id = 1\ndata_dir", "id = 4\ndata_dir")
        .replace("/node-1.", "/node-4.")
        .replace("[cluster]\n", "[cluster]\njoin = true\n");
    fs::write(first.node.config_file(), config).map_err(Error::unmet)?;
    first.node.spawn()?;
    wait_for("node 4 to be added", || Ok(others[0].cli("cluster add 4").is_ok()))?;
    wait_until_serving(first)?;
    others[0].cli("cluster undrain 4").map(drop)
}
