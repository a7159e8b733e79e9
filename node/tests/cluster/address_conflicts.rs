//! Tests of two logins that get the same address or overlapping prefixes. The mock RADIUS server assigns the
//! addresses that the user name lists.

mod backup_lines;
mod service_sources;
mod vrfs;

use holdfast_host::process::Process;
use holdfast_lab::caller::{Call, ConnectedLac};
use holdfast_protocol::SessionId;

use crate::coa::coa_section;
use crate::fixture::TestCluster;
use crate::mock_radius::MockRadius;
use crate::test_lac::{open_tunnel, place_call_as};

/// Three nodes, and a LAC at each of the first two.
struct TwoLacFixture {
    lacs: [ConnectedLac; 2],
    calls: u16,
    daemons: [Option<Process>; 3],
    radius: MockRadius,
    cluster: TestCluster,
}

/// The index of a LAC, and the ID of one of its calls.
type CallRef = (usize, SessionId);

impl TwoLacFixture {
    fn new(policy: &str) -> Self {
        Self::start(policy, |_, _| String::new())
    }

    /// The nodes have these sections, and accept CoA requests.
    fn with_coa(sections: &str) -> Self {
        Self::start("replace-same-user", |cluster, node| coa_section(cluster, node) + sections)
    }

    fn start(policy: &str, sections: impl Fn(&TestCluster, u8) -> String) -> Self {
        let cluster = TestCluster::new();
        let radius = MockRadius::start(&cluster.address(0));
        let server = radius.login_section();
        let more = format!(
            "[ppp]\nauth = [\"pap\"]\naddress_conflict = \"{policy}\"\n\
             [aaa]\nlocal = \"first\"\n\
             {server}\
             [[user]]\nname = \"local\"\npassword = \"pw\"\naddress = \"192.0.2.50\"\n\
             [[user]]\nname = \"kim\"\npassword = \"pw\"\nmax_sessions = 1\n\
             [[user]]\nname = \"Kim\"\npassword = \"pw\"\nmax_sessions = 1\n"
        );
        for node in 1..=3 {
            cluster.rewrite(node, |file| {
                let (head, _) = file.split_once("[ppp]").expect("the section");
                format!("{head}{more}{}", sections(&cluster, node))
            });
        }
        let daemons = cluster.start_three();
        let lacs = [1, 2].map(|node| open_tunnel(&cluster, node, node.into()));
        Self { lacs, calls: 0, daemons: daemons.map(Some), radius, cluster }
    }

    fn place_call(&mut self, lac: usize, user: &str) -> CallRef {
        self.calls += 1;
        (lac, place_call_as(&mut self.lacs[lac], self.calls, user))
    }

    fn call(&self, (lac, call): CallRef) -> &Call {
        &self.lacs[lac].lac.line.calls[&call]
    }

    fn is_up(&self, line: CallRef) -> bool {
        self.call(line).client.is_up() && !self.call(line).over
    }

    fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let start = std::time::Instant::now();
        while !done(self) {
            assert!(
                start.elapsed() < holdfast_host::process::WAIT_TIMEOUT,
                "{what}: {}",
                self.cluster.logs()
            );
            self.lacs.iter_mut().for_each(ConnectedLac::step);
        }
    }

    /// Dials until the call is up or cleared.
    fn dial(&mut self, lac: usize, user: &str) -> CallRef {
        let line = self.place_call(lac, user);
        self.until(user, |bed| bed.is_up(line) || bed.call(line).over);
        line
    }

    fn until_cleared(&mut self, line: CallRef) {
        self.until("the session ends", |bed| bed.call(line).over);
    }

    /// Asserts that the session table has rejected no address, which would have made a subscriber log in
    /// again.
    fn assert_no_login_was_repeated(&self) {
        assert_eq!(self.cluster.counter_sum("auth_address_refused_total"), 0, "{}", self.cluster.logs());
    }
}

#[test]
fn prefix_conflict_keeps_the_session_up_and_logs_the_user() {
    let mut bed = TwoLacFixture::new("replace-same-user");
    let pairs = [
        ("a+2001:db8:1::/64", "same-link+2001:db8:1::/64"),
        ("b+2001:db8:2::/56", "same-delegated+2001:db8:2::/56"),
        ("c+2001:db8:3::/48", "inside+2001:db8:3:100::/56"),
        ("d+2001:db8:4:100::/56", "around+2001:db8:4::/48"),
        ("e+2001:db8:5::/56+2001:db8:5::/64", "link-inside+2001:db8:5::/64"),
    ];
    for (first, second) in pairs {
        let lines = [bed.dial(0, first), bed.dial(0, second)];
        assert!(lines.iter().all(|line| bed.is_up(*line)), "{second}");
        let is_match = |line: &str| line.contains("no IPv6 prefix") && line.contains(second);
        bed.until(second, |bed| bed.cluster.log(1).lines().any(is_match));
    }
    bed.assert_no_login_was_repeated();
}

#[test]
fn user_names_differing_only_in_case_are_the_same_user() {
    let mut bed = TwoLacFixture::new("replace-same-user");
    for (one, other) in [
        ("bob+192.0.2.9", "BOB+192.0.2.9"),
        ("jürgen+2001:db8:1::/56", "JÜRGEN+2001:db8:1::/56"),
        ("local", "LOCAL"),
    ] {
        let stale = bed.dial(0, one);
        let new = bed.dial(0, other);
        assert!(bed.is_up(new), "{other}");
        bed.until_cleared(stale);
        // After the hang-up, the address is reserved for a while for the user name `other`. The spelling
        // `one` must still get it.
        bed.lacs[0].hang_up(new.1.get());
        let again = bed.dial(0, one);
        assert!(bed.is_up(again), "{one}");
    }
    assert_eq!(bed.cluster.counter_sum("prefix_pool_exhausted_total"), 0);

    let lines = [bed.dial(0, "kim"), bed.dial(0, "Kim")];
    assert!(lines.iter().all(|line| bed.is_up(*line)), "two local users");
    bed.assert_no_login_was_repeated();
}

#[test]
fn replace_and_refuse_policies_apply_to_prefixes() {
    let mut bed = TwoLacFixture::new("replace");
    let old = bed.dial(0, "ada+2001:db8:1::/56");
    let new = bed.dial(0, "bob+2001:db8:1::/56");
    bed.until_cleared(old);
    assert!(bed.is_up(new));
    bed.assert_no_login_was_repeated();

    let mut bed = TwoLacFixture::new("refuse");
    let lines = [(); 2].map(|()| bed.dial(0, "ada+2001:db8:1::/56"));
    assert!(lines.iter().all(|line| bed.is_up(*line)));
    assert_eq!(bed.cluster.counter_sum("prefix_pool_exhausted_total"), 1);
    assert_eq!(bed.cluster.counter_sum("sessions_replaced_total"), 0);
    bed.assert_no_login_was_repeated();
}

#[test]
fn concurrent_conflicting_logins_are_retried_at_most_once() {
    let mut bed = TwoLacFixture::new("replace-same-user");
    for second_lac in [0, 1] {
        let twice = format!("twice+192.0.2.{}", 10 + second_lac);
        let lines = [bed.place_call(0, &twice), bed.place_call(second_lac, &twice.to_uppercase())];
        bed.until("only one session remains", |bed| {
            let [one, other] = lines;
            (bed.is_up(one) && bed.call(other).over) || (bed.is_up(other) && bed.call(one).over)
        });
        let prefix = format!("2001:db8:{}::/56", 10 + second_lac);
        let both = [
            bed.place_call(0, &format!("ada+{prefix}")),
            bed.place_call(second_lac, &format!("bob+{prefix}")),
        ];
        bed.until("both have IPv4", |bed| both.iter().all(|line| bed.is_up(*line)));
    }
    assert!(bed.cluster.counter_sum("auth_address_refused_total") <= 2, "{}", bed.cluster.logs());
    let logs = bed.cluster.logs();
    assert!(!logs.contains("actor restarted"), "{logs}");
    assert_eq!(bed.cluster.counter_sum("tunnel_rebirths_total"), 0, "{logs}");
}
