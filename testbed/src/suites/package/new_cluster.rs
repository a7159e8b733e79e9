//! Follows `docs/production.md` on fresh Debian hosts with systemd. BIRD leads to the LAC and FRR to the core. They and
//! two stock FreeRADIUS servers use the files of `holdfast setup` unchanged.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use holdfast_dist::package;
use holdfast_host::{Error, Result, command, wait};
use holdfast_lab::debian::{DebianDiskImage, GUEST_COMMAND_TIMEOUT};
use holdfast_lab::dialup::{DialupSettings, Xl2tpdClient};
use holdfast_lab::error::expect_that;
use holdfast_lab::freeradius::FreeRadius;
use holdfast_lab::frr::Frr;
use holdfast_lab::guest::Guest;
use holdfast_lab::image::Image;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::process::ProcessGroup;
use holdfast_lab::topology::Veth;
use holdfast_lab::{ACCESS_MTU, Lab};

use super::{FIRST, install_first, wait_for, with_log};

/// The guests share two cores, so BFD must be slow.
const SETUP: &str = "--member lns-1=10.71.0.2,lns-2=10.71.0.3,lns-3=10.71.0.4 --anycast 192.0.2.1 \
    --lac-router 10.71.0.1/24 --core-router 10.71.0.200/24 --bfd-interval 1000 --lac 10.10.0.0/24 --mtu 1600 \
    --pool 100.64.0.0/16 --dns 198.51.100.53 --radius 10.71.0.201,10.71.0.202";
const SERVERS: [&str; 2] = ["10.71.0.201", "10.71.0.202"];
const VERIFY: &str = "holdfast verify --wait 240";
const PING_CORE: &str = "ping -I ppp0 -c 1 -W 2 -s 1400 198.51.100.1";

/// The fields are dropped in this order, so the processes end before their namespaces.
struct Network<'a> {
    program: &'a Path,
    package: PathBuf,
    debian: DebianDiskImage,
    radius: Vec<FreeRadius>,
    bird: Option<ProcessGroup>,
    servers: [Namespace; 2],
    lab: &'a Lab,
}

pub(super) fn run(program: &Path) -> Result<()> {
    holdfast_host::apt::install_missing(&[("bird", "bird2"), ("curl", "curl")])?;
    let image = Image::prepare()?;
    let lab = &Lab::build(&image)?;
    let (core, servers) = (attach(lab, "10.71.0.200")?, [attach(lab, SERVERS[0])?, attach(lab, SERVERS[1])?]);
    core.ip("addr add 198.51.100.1/32 dev lo")?;
    core.ip("addr add 198.51.100.53/32 dev lo")?;
    lab.lns.ip("addr add 10.10.0.1/24 dev access")?;
    // The LAC shares the nodes' segment here, so an ICMP redirect would tie it to one node.
    lab.lns.sysctl("ipv4/conf/all/send_redirects", 0)?;
    lab.lns.sysctl("ipv4/conf/access/send_redirects", 0)?;
    let (package, debian) =
        (package::build(program, FIRST, lab.directory())?, DebianDiskImage::prepare(&image)?);
    let mut network = Network { program, package, debian, radius: Vec::new(), bird: None, servers, lab };
    let mut hosts = (1..=3).map(|node| network.boot(node)).collect::<Result<Vec<_>>>()?;

    let printed = network.setup(SETUP)?;
    let _frr =
        Frr::start_integrated(&core, &lab.directory().join("frr"), &network.file("core-router-1.frr.conf"))?;
    network.start_bird(|text| text)?;
    network.start_radius("")?;
    let mut steps = || {
        network.install_all(&hosts)?;
        println!("{}", hosts[0].check(VERIFY)?);
        network.log_in_to_console(&printed)?;
        network.verify_finds_errors(&hosts)?;
        let mut guest = lab.boot_guest()?;
        guest.take_address(Ipv4Addr::new(10, 10, 0, 2))?;
        let client = network.dial(&guest)?;
        kill_owner(&hosts, &guest)?;
        restart_waits_for_the_announcement(&hosts)?;
        add_pool(&hosts)?;
        network.add_member(&mut hosts)?;
        wait_for(&guest, "an answer from the core", PING_CORE)?;
        client.expect_undisturbed()
    };
    steps().map_err(|error| with_log(&hosts[0], &error))
}

fn attach(lab: &Lab, address: &str) -> Result<Namespace> {
    let name = address.replace('.', "-");
    let host = Namespace::create(&name)?;
    Veth::create([(&lab.lns, &name), (&host, "eth0")], "")?
        .set(&format!("mtu {ACCESS_MTU}"))?
        .up_on_bridge("access", format!("{address}/24"))?;
    Ok(host)
}

impl Network<'_> {
    fn file(&self, name: &str) -> PathBuf {
        self.lab.directory().join("lns").join(name)
    }

    fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.file(name)).map_err(|source| Error::io(name, source))
    }

    fn boot(&self, node: u8) -> Result<Guest> {
        let host =
            self.lab.boot_system(&self.debian.system(&self.lab.directory().join(format!("disk{node}"))))?;
        install_first(&host, std::slice::from_ref(&self.package))?;
        host.check("systemctl unmask bird && systemctl start bird")?;
        Ok(host)
    }

    fn setup(&self, flags: &str) -> Result<String> {
        command::run(
            Command::new(self.program).arg("setup").arg(self.file("")).args(flags.split_whitespace()),
        )
    }

    fn start_bird(&mut self, edit: fn(String) -> String) -> Result<()> {
        let [file, socket] = ["bird.conf", "bird.ctl"].map(|name| self.lab.directory().join(name));
        fs::write(&file, edit(self.read("lac-router-1.bird.conf")?))
            .map_err(|source| Error::io(&file, source))?;
        self.bird = None;
        self.bird = Some(ProcessGroup::spawn(
            self.lab.lns.command("bird").args(["-f", "-c"]).arg(file).arg("-s").arg(socket),
        )?);
        Ok(())
    }

    /// Does what each file's comment says. `edit` is a sed script for the backup server.
    fn start_radius(&mut self, edit: &str) -> Result<()> {
        self.radius.clear();
        for ((namespace, address), edit) in self.servers.iter().zip(SERVERS).zip(["", edit]) {
            let file = self.file(&format!("freeradius-{address}.conf")).display().to_string();
            let advice = command::run(Command::new("sed").args(["-n", "s/^#   //p", &file]))?;
            let script = format!("sed '{edit}' {file} >/etc/freeradius/3.0/sites-enabled/holdfast\n{advice}");
            self.radius.push(FreeRadius::start_as_installed(
                namespace,
                "ada Cleartext-Password := \"secret\"",
                &script,
            )?);
        }
        Ok(())
    }

    /// Returns the command that installs a member's archive.
    fn install(&self, host: &Guest, node: usize) -> Result<String> {
        host.put(&self.file(&format!("lns-{node}.tar")))?;
        Ok(format!("holdfast install - </share/lns-{node}.tar"))
    }

    /// The third host at first blocks the cluster port, so the cluster cannot form.
    fn install_all(&self, hosts: &[Guest]) -> Result<()> {
        let [own, other] = [self.install(&hosts[0], 1)?, self.install(&hosts[0], 2)?];
        hosts[0].check(&format!(
            "set -e; {other} 2>&1 | grep 'does not have the address'
             echo >>/etc/bird/bird.conf; {own} 2>&1 | grep 'has been edited'; sed -i '$d' /etc/bird/bird.conf
             cd /etc/holdfast; echo old >carrier.secret; {own} 2>&1 | grep 'other contents'; rm carrier.secret; [ -z \"$(ls)\" ]"
        ))?;
        let firewall =
            |verb| format!("ip rule {verb} dport 1710 prohibit && ip rule {verb} sport 1710 prohibit");
        hosts[2].check(&firewall("add"))?;
        for (host, node) in hosts.iter().zip(1..) {
            host.check(&self.install(host, node)?)?;
        }
        finds(&hosts[0], &["cannot reach node 3 at 10.71.0.4:1710"])?;
        hosts[2].check(&firewall("del"))?;
        hosts[0].check(&own).map(drop)
    }

    fn log_in_to_console(&self, printed: &str) -> Result<()> {
        let form = format!("name=admin&password={}", printed.split_whitespace().last().unwrap_or_default());
        let mut curl = self.lab.lns.command("curl");
        curl.args(["--noproxy", "*", "-sSL", "-b", "", "-H", "Origin: https://10.71.0.3:9702", "-d", &form]);
        let page = command::run(
            curl.arg("--cacert").arg(self.file("console-2.pem")).arg("https://10.71.0.3:9702/login"),
        )?;
        expect_that(page.contains("problems-heading"), || format!("the console shows no overview:\n{page}"))
    }

    fn verify_finds_errors(&mut self, hosts: &[Guest]) -> Result<()> {
        self.start_radius("s/secret = ./&wrong/")?;
        self.start_bird(|text| text.replace("bfd on", "bfd off"))?;
        hosts[1].check("ip route add 10.71.0.1 dev eth0 mtu 1500")?;
        hosts[2].check("date -s '+20 seconds'")?;
        finds(&hosts[0], &["10.71.0.202:1812", "enable BFD", "carries 1500 bytes", "ahead of node 1"])?;
        hosts[1].check("ip route del 10.71.0.1")?;
        hosts[2].check("date -s '-20 seconds'")?;
        self.start_radius("")?;
        self.start_bird(|text| text.replace("as 65001", "as 65002"))?;
        finds(&hosts[0], &["the router expects another AS than 65001"])?;
        self.start_bird(|text| text)?;
        hosts[0].check(VERIFY).map(drop)
    }

    fn dial<'g>(&self, guest: &'g Guest) -> Result<Xl2tpdClient<'g>> {
        guest.check("ip route add 192.0.2.1 via 10.10.0.1")?;
        let mut settings = DialupSettings::new(Ipv4Addr::new(192, 0, 2, 1), "ada", "secret");
        settings.secret = Some(self.read("carrier.secret")?);
        let (client, _) = Xl2tpdClient::connect(guest, &settings)?;
        wait_for(guest, "an answer from the core", PING_CORE).map(|()| client)
    }

    fn add_member(&mut self, hosts: &mut Vec<Guest>) -> Result<()> {
        let new = self.boot(4)?;
        self.setup(&format!("--update --member lns-4={}", new.address))?;
        self.start_radius("")?;
        for host in hosts.iter() {
            host.put(&self.file("holdfast.toml"))?;
            host.check("cat >/etc/holdfast/holdfast.toml </share/holdfast.toml")?;
        }
        hosts[0].check("holdfast reload --all")?;
        new.check(&self.install(&new, 4)?)?;
        new.check(VERIFY)?;
        // Four guests fill both cores. A node that is polled without a pause stalls, and then gets no groups.
        let has_share = super::rolling_restart::HAS_SHARE.replace("$1 == 1", "$1 == 4");
        wait_for(&new, "its share of the tunnels", &format!("sleep 10; {has_share}"))?;
        hosts.push(new);
        let routes = || self.lab.lns.ip("route show 192.0.2.1");
        wait::wait_for("four next hops", GUEST_COMMAND_TIMEOUT, routes, |it| {
            it.matches("nexthop").count() == 4
        })
        .map(drop)
    }
}

/// Waits until one run of `verify` has a failure with each of these texts.
fn finds(host: &Guest, texts: &[&str]) -> Result<()> {
    let failures = || {
        host.run("holdfast verify --wait 0 2>&1 | grep -v '^ok\\|^not tested'").map(|output| output.stdout)
    };
    let has_all = |found: &String| texts.iter().all(|text| found.contains(text));
    wait::wait_for(&format!("verify finds {texts:?}"), GUEST_COMMAND_TIMEOUT / 3, failures, has_all)
        .map(|found| println!("{found}"))
}

fn kill_owner(hosts: &[Guest], client: &Guest) -> Result<()> {
    let owner = hosts[0].check("holdfast session ada | sed -n 's/^owner *node //p'")?;
    let owner = &hosts[owner.trim().parse::<usize>().map_err(Error::unmet)? - 1];
    owner.check("systemctl kill -s KILL holdfast; systemctl stop holdfast")?;
    wait_for(client, "an answer without the owner", PING_CORE)?;
    owner.check(&format!("systemctl start holdfast && {VERIFY}")).map(drop)
}

/// Node 2 returns with all its routes, but its BIRD announces nothing.
fn restart_waits_for_the_announcement(hosts: &[Guest]) -> Result<()> {
    hosts[1].check(
        "cd /etc/bird; sed 's/^\taccept;/reject;/' holdfast.conf >mute.conf && birdc 'configure \"/etc/bird/mute.conf\"' && \
         systemctl restart holdfast",
    )?;
    wait_for(&hosts[1], "node 2", "holdfast status")?;
    let turn = "holdfast cluster turn --patience 2s 2>&1";
    wait_for(
        &hosts[0],
        "the reason to wait",
        &format!("{turn} | grep 'node 2 has started, but is not announced'"),
    )?;
    hosts[1].check("birdc configure")?;
    wait_for(&hosts[0], "its turn", &format!("! {turn} | grep 'timed out'"))
}

/// Adds a prefix and removes it again. Each time, BIRD is out of date until systemd reloads the service.
fn add_pool(hosts: &[Guest]) -> Result<()> {
    for edit in ["s|^prefixes = .|&\"100.65.0.0/24\", |", "s|\"100.65.0.0/24\", ||"] {
        hosts[0].check(&format!(
            "sed -i '{edit}' /etc/holdfast/holdfast.toml && holdfast reload | grep 'BIRD: its'"
        ))?;
        wait_for(&hosts[0], "the warning", "holdfast status | grep 'is out of date'")?;
        hosts[0].check("systemctl reload holdfast")?;
        wait_for(&hosts[0], "the end of the warning", "! holdfast status | grep 'is out of date'")?;
    }
    Ok(())
}
