//! Tests an Interim-Update that FreeRADIUS stores after Holdfast has given it up. The stock query would overwrite the
//! counters of a Stop.

use holdfast_host::Result;
use holdfast_lab::freeradius::ConfigEdit;

use super::Test;
use super::fixture::Row::{Closed, Open};
use super::fixture::{Isp, ONE_SESSION, SQL_POOL, Setup};
use super::subscribers::Call;

pub(super) const LONG_TESTS: &[Test] = &[
    Test {
        name: "a late update of a dead node does not lower the bill, and the Stop is sent once",
        setup: Setup { config: FREQUENT_UPDATES, radius: &[SLOW_UPDATES], ..Setup::CLUSTER },
        run: held_through_failover,
    },
    Test {
        name: "a late update does not reject a redial, and the repeated Stop keeps the new lease",
        setup: Setup { config: FREQUENT_UPDATES, radius: &[SLOW_UPDATES, LEASE_PER_LINE], ..Setup::CLUSTER },
        run: repeated_after_redial,
    },
    Test {
        name: "a late update from before a restart does not lower the bill",
        setup: Setup { config: FREQUENT_UPDATES, radius: &[SLOW_UPDATES], ..Setup::STANDALONE },
        run: repeated_after_restart,
    },
];

const FREQUENT_UPDATES: &str = "[accounting]\ninterim_interval = \"1m\"";
const SLOW_UPDATES: ConfigEdit<'_> = (
    "sites-available/default",
    "\npreacct {",
    "\npreacct {\nif (&Acct-Status-Type == Interim-Update) {\n\"%{sql:SELECT SLEEP(20)}\"\n}",
);
/// The alternative that the stock file offers. A redial then gets the same lease.
const LEASE_PER_LINE: ConfigEdit<'_> =
    ("mods-available/sqlippool", "\tpool_key = \"%{NAS-Port}\"", "\tpool_key = \"%{Calling-Station-Id}\"");

fn held_through_failover(isp: &mut Isp) -> Result<()> {
    let call = dial_until_update(isp)?;
    isp.kill_owner(0)?;
    let bytes = isp.ping(call)?;
    isp.hang_up(call);
    until_update_is_stored(isp)?;
    isp.expect_rows("ada", &[Closed(bytes)])?;
    isp.expect_leases(0)?;
    assert_eq!(
        isp.radius.accounting().iter().filter(|record| record["Acct-Status-Type"] == "Stop").count(),
        1
    );
    Ok(())
}

fn repeated_after_redial(isp: &mut Isp) -> Result<()> {
    let call = dial_until_update(isp)?;
    let bytes = isp.ping(call)?;
    isp.hang_up(call);
    let again = isp.dial(1, "ada")?;
    assert_eq!(isp.client(again).address(), isp.client(call).address());
    isp.kill_owner(0)?;
    until_update_is_stored(isp)?;
    isp.expect_rows("ada", &[Closed(bytes), Open])?;
    // Without waiting, because the next update would renew a lease that was freed.
    assert_eq!(isp.database.query("SELECT username FROM radippool WHERE expiry_time > NOW()")?.trim(), "ada");
    Ok(())
}

fn repeated_after_restart(isp: &mut Isp) -> Result<()> {
    let call = dial_until_update(isp)?;
    let bytes = isp.ping(call)?;
    isp.nodes[0].terminate()?;
    isp.nodes[0].spawn()?;
    isp.hang_up(call);
    until_update_is_stored(isp)?;
    isp.expect_rows("ada", &[Closed(bytes)])
}

/// Returns a call without traffic, whose first update the server is working on.
fn dial_until_update(isp: &mut Isp) -> Result<Call> {
    isp.add_user("ada", &[ONE_SESSION, SQL_POOL])?;
    let call = isp.dial(0, "ada")?;
    isp.expect_count("information_schema.processlist WHERE info LIKE 'SELECT SLEEP%'", 1).map(|()| call)
}

fn until_update_is_stored(isp: &mut Isp) -> Result<()> {
    isp.expect_count("radacct WHERE radacctid = 1 AND acctinterval IS NOT NULL", 1)
}
