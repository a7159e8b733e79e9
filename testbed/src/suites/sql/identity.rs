//! Tests that the server matches each call's login, Start and Stop: one row per session, and no lease left behind.

use holdfast_host::Result;

use super::Test;
use super::fixture::Row::{Closed, Open};
use super::fixture::{Isp, ONE_SESSION, SQL_POOL, Setup};

pub(super) const LONG_TESTS: &[Test] = &[
    Test {
        name: "a session keeps its row and its lease through new NAS attributes and a failover",
        setup: Setup::CLUSTER,
        run: renamed_nas,
    },
    Test {
        name: "a second login keeps the row that insert_acct_class selects, and another user gets a new one",
        setup: Setup {
            radius: &[("sites-available/default", "#\tinsert_acct_class", "insert_acct_class")],
            ..Setup::STANDALONE
        },
        run: second_login,
    },
    Test {
        name: "a login without the default realm is limited and billed, and failed logins hold no lease",
        setup: Setup {
            config: "[login]\ndefault_realm = 'isp.example'\n",
            addresses: 3,
            ..Setup::STANDALONE
        },
        run: default_realm_and_failed_logins,
    },
];

fn renamed_nas(isp: &mut Isp) -> Result<()> {
    isp.add_user("ada", &[ONE_SESSION, SQL_POOL])?;
    let call = isp.dial(0, "ada")?;
    isp.expect_rows("%", &[Open])?;
    let renamed = "nas_ip_address = '192.0.2.1'\nnas_identifier = 'renamed'";
    for node in &isp.nodes {
        node.reload(|config| config.replace("nas_ip_address = \"127.0.0.1\"", renamed))?;
    }
    isp.kill_owner(0)?;
    let bytes = isp.ping(call)?;
    isp.hang_up(call);
    isp.expect_rows("%", &[Closed(bytes)])?;
    isp.expect_leases(0)?;
    isp.dial(0, "ada")?;
    isp.expect_count("radacct WHERE nasipaddress = '192.0.2.1'", 1)
}

fn second_login(isp: &mut Isp) -> Result<()> {
    ["ada", "bob"].iter().try_for_each(|user| isp.add_user(user, &[SQL_POOL]))?;
    let (call, mut bytes) = (isp.dial(0, "ada")?, 0);
    // The policy derives the Class from the time in seconds.
    isp.expect_count("radpostauth WHERE authdate < NOW() - INTERVAL 1 SECOND", 1)?;
    for (user, is_accepted) in [("ada", true), ("bob", false)] {
        bytes += isp.ping(call)?;
        let now = isp.carriers[0].lac.now();
        isp.client(call).name = user.into();
        isp.client(call).renegotiate(now);
        isp.expect_login(call, is_accepted)?;
    }
    let call = isp.dial(0, "bob")?;
    isp.hang_up(call);
    isp.expect_rows("%", &[Closed(bytes), Closed(0)])?;
    isp.expect_leases(0)
}

fn default_realm_and_failed_logins(isp: &mut Isp) -> Result<()> {
    isp.add_user("ada@isp.example", &[ONE_SESSION, SQL_POOL])?;
    isp.add_user("mistyped@isp.example", &[SQL_POOL])?;
    isp.database.query(
        "INSERT INTO radreply (username, attribute, op, value) VALUES ('mistyped@isp.example', 'Filter-Id', ':=', 'no-such-plan')",
    )?;
    (0..3).try_for_each(|_| isp.expect_rejected(0, "mistyped", "one line"))?;
    isp.expect_rows("mistyped@isp.example", &[Closed(0); 3])?;
    isp.expect_count("radippool WHERE expiry_time < NOW()", 3)?;

    let call = isp.dial(0, "ada")?;
    let bytes = isp.ping(call)?;
    isp.expect_rows("ada@isp.example", &[Open])?;
    isp.expect_leases(1)?;
    isp.expect_rejected(0, "ada", "another line")?;
    isp.hang_up(call);
    isp.expect_rows("ada@isp.example", &[Closed(bytes)])?;
    isp.expect_leases(0)
}
