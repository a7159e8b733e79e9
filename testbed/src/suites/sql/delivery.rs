//! Tests that every record reaches the database in time: during redials, failovers and outages, and beside records
//! that the database refuses.

use std::time::Duration;

use holdfast_host::Result;

use super::Test;
use super::fixture::Row::{Closed, Open};
use super::fixture::{Isp, ONE_SESSION, SQL_POOL, Setup};

pub(super) const TESTS: &[Test] = &[Test {
    name: "redials and a failover keep the bill, the session limit, the lease and the volume right",
    setup: Setup::CLUSTER,
    run: redials_and_failover,
}];

pub(super) const LONG_TESTS: &[Test] = &[
    Test {
        name: "a failover during a database outage loses no bill",
        setup: Setup::CLUSTER,
        run: outage_with_failover,
    },
    Test {
        name: "records that do not fit the schema delay no others, and are reported",
        setup: Setup::STANDALONE,
        run: refused_records,
    },
];

/// The column `callingstationid` holds 50 characters.
const LONG_LINE: &str = "access-node-17.north.carrier.example ethernet 1/2/03/04:1014.114";

fn redials_and_failover(isp: &mut Isp) -> Result<()> {
    const VOLUME: u64 = 1_000_000;
    isp.add_user("ada", &[ONE_SESSION, SQL_POOL])?;
    isp.add_user("prepaid", &[ONE_SESSION, SQL_POOL, ("Max-Volume", &VOLUME.to_string())])?;
    let (first, prepaid) = (isp.dial(1, "ada")?, isp.dial(0, "prepaid")?);
    let bytes = isp.ping(first)?;
    isp.expect_rows("%", &[Open, Open])?;
    isp.expect_rejected(2, "ada", "another line")?;

    isp.hang_up(first);
    let second = isp.dial(2, "ada")?;
    isp.terminate(second);
    let third = isp.dial(0, "ada")?;
    isp.expect_rows("ada", &[Closed(bytes), Closed(0), Open])?;

    let survivor = isp.kill_owner(0)?;
    let (last, used) = (isp.ping(third)?, isp.ping(prepaid)?);
    isp.hang_up(third);
    isp.hang_up(prepaid);
    isp.dial(0, "ada")?;
    isp.dial(0, "prepaid")?;
    isp.expect_rows("%", &[Closed(bytes), Closed(0), Closed(last), Open, Closed(used), Open])?;
    isp.expect_leases(2)?;
    isp.until("the remaining volume", Some(VOLUME - used), |isp| {
        let sessions = isp.nodes[survivor].sessions().unwrap_or_default();
        Ok(sessions.iter().find_map(|session| Some(session.quota.as_ref()?.limits[0].limit_bytes)))
    })
}

fn outage_with_failover(isp: &mut Isp) -> Result<()> {
    const USERS: usize = 30;
    /// Longer than the RADIUS client tries a request.
    const OUTAGE: Duration = Duration::from_secs(40);
    isp.add_user("refused", &[])?;
    for carrier in 0..3 {
        let call = isp.place_call(carrier, "refused", &format!("{LONG_LINE}{carrier}"));
        isp.expect_login(call, true)?;
    }
    let (names, mut calls) =
        (Vec::from_iter((0..USERS).map(|number| format!("user{number:02}"))), Vec::new());
    for (number, name) in names.iter().enumerate() {
        isp.add_user(name, &[ONE_SESSION, SQL_POOL])?;
        calls.push(isp.dial(number % 3, name)?);
    }
    isp.expect_rows("%", &[Open; USERS])?;

    isp.database.stop()?;
    isp.kill_owner(0)?;
    let mut bills = Vec::new();
    for call in calls {
        bills.push(Closed(isp.ping(call)?));
        isp.hang_up(call);
    }
    isp.run_for(OUTAGE);
    isp.database.start()?;
    isp.expect_rows("%", &bills)?;
    isp.expect_leases(0)?;
    names.iter().try_for_each(|name| isp.dial(1, name).map(drop))?;
    isp.expect_leases(USERS)
}

fn refused_records(isp: &mut Isp) -> Result<()> {
    /// More than a node has in flight to a server group that answers.
    const REFUSED: usize = 100;
    isp.add_user("ada", &[ONE_SESSION, SQL_POOL])?;
    isp.add_user("refused", &[])?;
    for line in 0..REFUSED {
        let call = isp.place_call(0, "refused", &format!("{LONG_LINE}{line}"));
        isp.expect_login(call, true)?;
    }
    isp.until("all requests time out", true, |isp| {
        Ok(isp.has_logged("no accounting server of the group answers"))
    })?;
    let call = isp.dial(0, "ada")?;
    let bytes = isp.ping(call)?;
    isp.expect_rows("%", &[Open])?;
    isp.hang_up(call);
    isp.dial(0, "ada")?;
    isp.expect_rows("%", &[Closed(bytes), Open])?;

    let problem = |isp: &Isp, code: &str| -> Result<_> {
        Ok(isp.status(0)?.conditions.into_iter().find(|problem| problem.code == code))
    };
    let records = isp.radius.accounting();
    let oldest = records.iter().find(|record| record["Acct-Status-Type"] == "Start").expect("a Start");
    isp.until("a problem names the record, and none the server", (true, None), |isp| {
        let text = problem(isp, "record_unanswered")?.unwrap_or_default().text;
        Ok((text.contains(&oldest["Acct-Session-Id"]), problem(isp, "radius_down")?))
    })?;

    isp.database.query("ALTER TABLE radacct MODIFY callingstationid varchar(253) NOT NULL default ''")?;
    isp.expect_rows("refused", &[Open; REFUSED])?;
    isp.until("the problem ends", None, |isp| problem(isp, "record_unanswered"))
}
