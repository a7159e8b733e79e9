//! A small ISP on the loopback of the current network namespace: MariaDB, FreeRADIUS, nodes, and one LAC per node.

use std::fmt::Debug;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_api::StatusReport;
use holdfast_host::command::run;
use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_host::{Error, Result};
use holdfast_lab::cleanup;
use holdfast_lab::freeradius::{ConfigEdit, FreeRadius, SECRET};
use holdfast_lab::mariadb::MariaDb;
use holdfast_lab::namespace::Namespace;
use holdfast_lab::node_config::{NodeUnderTest, Settings};

use super::subscribers::{Carrier, PASSWORD};

/// Check attributes for [`Isp::add_user`].
pub(super) const ONE_SESSION: (&str, &str) = ("Simultaneous-Use", "1");
pub(super) const SQL_POOL: (&str, &str) = ("Pool-Name", "main");

/// Each query starts a process.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);

/// What differs between tests.
pub(super) struct Setup {
    pub nodes: u8,
    /// Further lines of `[aaa]`, and then further sections.
    pub config: &'static str,
    /// The number of addresses in [`SQL_POOL`].
    pub addresses: u8,
    pub radius: &'static [ConfigEdit<'static>],
    pub has_real_client: bool,
}

impl Setup {
    pub(crate) const STANDALONE: Self =
        Self { nodes: 1, config: "", addresses: 100, radius: &[], has_real_client: false };
    pub(crate) const CLUSTER: Self = Self { nodes: 3, ..Self::STANDALONE };
}

/// A row of `radacct`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Row {
    Open,
    /// With the bytes of both directions.
    Closed(u64),
}

/// Nodes and their LACs are named by their index.
pub(super) struct Isp {
    pub program: std::path::PathBuf,
    pub nodes: Vec<NodeUnderTest>,
    pub carriers: Vec<Carrier>,
    pub radius: FreeRadius,
    pub database: MariaDb,
    pub namespace: Arc<Namespace>,
    _certificates: tempfile::TempDir,
}

impl Isp {
    pub(super) fn start(program: &Path, setup: &Setup, namespace: Arc<Namespace>) -> Result<Self> {
        // The L2TP addresses, which a guest could not reach in 127.0.0.0/8.
        namespace.ip("addr add 10.10.1.1/24 dev lo")?;
        let database = MariaDb::create()?;
        let radius = FreeRadius::start_with_mariadb(&database, setup.radius)?;
        database.query(&format!(
            "INSERT INTO radippool (pool_name, framedipaddress, expiry_time) \
             SELECT 'main', CONCAT('198.51.100.', seq), '2001-01-01' FROM seq_1_to_{}",
            setup.addresses
        ))?;
        let certificates = cleanup::temporary_dir("holdfast-sql-").map_err(Error::unmet)?;
        let nodes = start_nodes(program, setup, &certificates.path().join("pki"))?;
        let mut isp = Self {
            program: program.to_owned(),
            nodes,
            carriers: Vec::new(),
            radius,
            database,
            namespace,
            _certificates: certificates,
        };
        isp.until("an Accounting-On", true, |isp| Ok(!isp.radius.accounting().is_empty()))?;
        for node in 0..isp.nodes.len() {
            if setup.nodes > 1 {
                isp.until("every node has its tunnel groups", true, |isp| isp.is_balanced(node))?;
            }
            isp.carriers.push(Carrier::connect(isp.nodes[node].daemon.address())?);
        }
        Ok(isp)
    }

    /// Adds an account with these check attributes.
    pub(crate) fn add_user(&self, name: &str, checks: &[(&str, &str)]) -> Result<()> {
        let checks = checks.iter().chain(&[("Cleartext-Password", PASSWORD)]);
        let rows = Vec::from_iter(checks.map(|(key, value)| format!("('{name}', '{key}', ':=', '{value}')")))
            .join(",");
        self.database
            .query(&format!("INSERT INTO radcheck (username, attribute, op, value) VALUES {rows}"))
            .map(drop)
    }

    /// Waits until the users that match an SQL pattern have exactly these rows, ordered by user and age.
    pub(crate) fn expect_rows(&mut self, users: &str, rows: &[Row]) -> Result<()> {
        let query = format!(
            "SELECT IF(acctstoptime IS NULL, 'open', acctinputoctets + acctoutputoctets) FROM radacct \
             WHERE username LIKE '{users}' ORDER BY username, radacctid"
        );
        self.until(&format!("the rows of {users}"), rows.to_vec(), |isp| {
            Ok(isp
                .database
                .query(&query)?
                .lines()
                .map(|line| line.parse().map_or(Row::Open, Row::Closed))
                .collect())
        })
    }

    /// Waits until `SELECT COUNT(*) FROM rows` gives `count`.
    pub(crate) fn expect_count(&mut self, rows: &str, count: usize) -> Result<()> {
        let query = format!("SELECT COUNT(*) FROM {rows}");
        self.until(&query, count, |isp| isp.database.query(&query)?.trim().parse().map_err(Error::unmet))
    }

    pub(crate) fn expect_leases(&mut self, count: usize) -> Result<()> {
        self.expect_count("radippool WHERE expiry_time > NOW()", count)
    }

    /// Runs the LACs until `observe` returns `expected`.
    pub(super) fn until<T: Debug + PartialEq>(
        &mut self,
        what: &str,
        expected: T,
        observe: impl Fn(&Self) -> Result<T>,
    ) -> Result<()> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match observe(self) {
                Ok(found) if found == expected => return Ok(()),
                found if Instant::now() > deadline => {
                    return Err(self.failure(&format!("{what}: expected {expected:?}, found {found:?}")));
                }
                _ => self.run_for(QUERY_INTERVAL),
            }
        }
    }

    /// Kills the node that owns a LAC's tunnel, and routes that node's packets to another one, which it returns.
    pub(crate) fn kill_owner(&mut self, carrier: usize) -> Result<usize> {
        let id = self.carriers[carrier].lac.lac.line.connection.peer().tunnel.expect("established").get();
        let tunnels = self.nodes[carrier].tunnels()?;
        let owner =
            tunnels.iter().find(|tunnel| tunnel.tunnel_id == id).expect("listed").owner.get() as usize - 1;
        let survivor = (owner + 1) % self.nodes.len();
        self.carriers[owner].lac.target = self.nodes[survivor].daemon.address();
        self.nodes[owner].kill().map(|()| survivor)
    }

    pub(super) fn status(&self, node: usize) -> Result<StatusReport> {
        self.nodes[node].status()
    }

    /// Whether any node has logged this text.
    pub(crate) fn has_logged(&self, text: &str) -> bool {
        self.nodes.iter().any(|node| node.daemon.printed().is_ok_and(|log| log.contains(text)))
    }

    /// An error with the end of all logs.
    pub(super) fn failure(&self, what: &str) -> Error {
        let log = self.radius.log();
        let radius = Vec::from_iter(log.lines().skip(log.lines().count().saturating_sub(10))).join("\n");
        let nodes = Vec::from_iter(self.nodes.iter().map(|node| node.daemon.tail())).join("\n\n");
        Error::unmet(format!("{what}\nFreeRADIUS:\n{radius}\nthe nodes:\n{nodes}"))
    }

    /// On a busy machine, a node that stalls gets no groups. The other nodes then own the tunnel of its LAC.
    fn is_balanced(&self, node: usize) -> Result<bool> {
        if self.has_logged("the threads of this node stall") {
            return Ok(true);
        }
        let status = self.nodes[node].ask(&["cluster", "status", "--json"])?;
        let status: serde_json::Value = serde_json::from_str(&status).map_err(Error::unmet)?;
        let share = 256 / self.nodes.len() as u64;
        Ok((0..self.nodes.len()).all(|member| status["nodes"][member]["groups"].as_u64() >= Some(share)))
    }
}

fn start_nodes(program: &Path, setup: &Setup, pki: &Path) -> Result<Vec<NodeUnderTest>> {
    if setup.nodes > 1 {
        let members = (1..=setup.nodes).map(|id| format!("--member={id}=127.0.1.{id}:1710"));
        run(Command::new(program)
            .args(["cluster", "init", "--id=sql"])
            .arg(pki)
            .arg("--install")
            .arg(pki)
            .args(members))?;
    }
    let start = |id: u8| {
        let cluster = match setup.nodes {
            1 => String::new(),
            _ => fs::read_to_string(pki.join(format!("node-{id}.toml"))).map_err(Error::unmet)?,
        };
        let sections = format!(
            "{cluster}\n[[radius]]\naddress = \"127.0.0.1\"\nsecret = \"{SECRET}\"\n\
             [aaa]\nnas_ip_address = \"127.0.0.1\"\n{}",
            setup.config
        );
        let listen = Some(SocketAddr::from(([10, 10, 1, id], 1701)));
        let settings = Settings {
            shards: 1,
            id: id.into(),
            listen,
            pool: "100.64.0.0/22",
            sections,
            ..Settings::default()
        };
        let mut node = NodeUnderTest::with(program, &settings).map_err(Error::unmet)?;
        node.spawn().map(|()| node)
    };
    (1..=setup.nodes).map(start).collect()
}
