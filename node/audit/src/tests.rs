//! Tests of whole audits, from the text of the files to the report.

use holdfast_config::Config;
use holdfast_telemetry::dates::WallTime;
use proptest::prelude::*;

use super::Verdict::{Changed, NotJudged, Rejected, Same};
use super::*;

const CONFIG: &str = "[node]\nlisten = ['192.0.2.1:1701']\n[[lac]]\nname = 'any'\nhost_name = '*'\n\
    [[pool]]\nname = 'homes'\nprefixes = ['100.64.0.0/24']\n\
    [[pool]]\nname = 'tiny'\nprefixes = ['100.65.0.0/30']\ndefault = false\n\
    [[policy]]\nname = 'gold'\nrate_down = '100M'\n[[policy]]\nname = 'two'\nmulti_line = 'backup'\n";

fn parse(text: &str) -> Result<Config, String> {
    Config::parse("h.toml".as_ref(), text, []).map_err(|error| error.to_string())
}

fn judged(accounts: Accounts, more: &str) -> Report {
    let config = &parse(&format!("{CONFIG}{more}")).expect("valid");
    let time = WallTime { unix_s: 1_800_000_000, ..WallTime::default() };
    audit(accounts, Circumstances { config, lac: "", time, table_version: u32::MAX }, || {})
}

fn of_users(text: &str) -> Accounts {
    let mut accounts = Accounts::default();
    accounts.read_users("users", text, &mut |accounts, name| {
        (name == "more").ok_or("no such file")?;
        accounts.read_users(name, "included\n", &mut |_, _| Ok(()));
        Ok(())
    });
    accounts
}

fn of_tables([reply, group_reply, user_group]: [&str; 3]) -> Accounts {
    let mut accounts = Accounts::default();
    for (table, text) in
        [(Table::Reply, reply), (Table::GroupReply, group_reply), (Table::UserGroup, user_group)]
    {
        accounts.read_table(table, "table", text).expect(text);
    }
    accounts
}

fn verdicts(report: &Report) -> Vec<(&str, Verdict)> {
    report.users.iter().map(|row| (&*row.user, row.verdict)).collect()
}

fn bad_lines(report: &Report) -> Vec<usize> {
    report.bad_lines.iter().map(|bad| bad.line).collect()
}

#[test]
fn each_kind_of_reply_gets_its_verdict_and_cause() {
    let command = |text| format!("Cisco-AVPair += \"lcp:interface-config={text}\"");
    let replies = [
        (
            "Service-Type = Framed-User, Framed-Protocol = PPP, Framed-Compression = Van-Jacobson-TCP-IP",
            Same,
            "",
        ),
        (
            &command(
                "ip unnumbered Loopback0\\nip mtu 1400\\nip tcp adjust-mss 1360\\nppp ipcp dns 192.0.2.53",
            ),
            Same,
            "",
        ),
        (
            "Framed-IP-Address = 198.51.100.1, Framed-Pool = homes, Filter-Id = gold, Class = \"%{User-Name}\"",
            Same,
            "",
        ),
        (
            "Framed-IPv6-Prefix = 2001:db8:1::/64, Framed-Interface-Id = 0:0:0:1, Session-Timeout = 0x10",
            Same,
            "",
        ),
        ("Mikrotik-Rate-Limit = \"10M/50M\", Huawei-Remanent-Volume = 0 # comment", Same, ""),
        ("Tunnel-Type:1 = L2TP, Tunnel-Server-Endpoint:1 = 192.0.2.1, Tunnel-Password:1 = hunter2", Same, ""),
        (
            "Tunnel-Type = :1:L2TP, Tunnel-Server-Endpoint:1 = 192.0.2.9, Tunnel-Password:1 = hunter2",
            Rejected,
            "[aaa] forward",
        ),
        (&command("ip nat inside"), Changed, "ip nat"),
        (&command("ip tcp adjust-mss 536"), Changed, "at least 1280"),
        ("Framed-IPv6-Pool = six", Changed, "no [[pool]] \"six\""),
        (
            "Framed-IP-Address = 0.0.0.0, Framed-IPv6-Prefix = 2001:db8::/64, Framed-Route = 10.7.0.0/24",
            Changed,
            "withheld: the session has no IPv4",
        ),
        ("Framed-IP-Address = 100.64.0.9", Changed, "inside a pool"),
        ("Filter-Id = silver", Rejected, "no [[filter]] \"silver\""),
        ("Framed-Pool = offices", Rejected, "no [[pool]] \"offices\""),
        (&command("ip vrf forwarding red"), Rejected, "no [[vrf]] \"red\""),
        ("Cisco-AVPair = \"url-redirect=http://pay.example\"", Rejected, "redirects only"),
        ("Service-Type = Administrative-User", Rejected, "Service-Type"),
        ("Framed-IP-Address = 192.0.2.1", Rejected, "cannot be assigned"),
        ("Acme-Speed = 7", NotJudged, "does not know the attribute Acme-Speed"),
        ("Filter-Id = \"%{sql:SELECT 1}\"", NotJudged, "computes Filter-Id"),
        ("Filter-Id == gold", NotJudged, "operator"),
        ("Framed-IP-Address = host.example", NotJudged, "not an IPv4 address"),
        ("MS-MPPE-Encryption-Policy = Encryption-Required", Same, ""),
        ("Cisco-AVPair += li-action=1, Cisco-AVPair += md-port=5000, ERX-LI-Action = on", Same, ""),
    ];
    for (reply, verdict, cause) in replies {
        let report = judged(of_users(&format!("ann Cleartext-Password := \"hunter2\"\n\t{reply}\n")), "");
        let UserRow { causes, .. } = &report.users[0];
        assert_eq!(verdicts(&report), [("ann", verdict)], "{reply}: {causes:?}");
        assert!(
            causes.join("\n").contains(cause) && causes.is_empty() == cause.is_empty(),
            "{reply}: {causes:?}"
        );
        assert!(!format!("{report:?}").contains("hunter2"));
    }
}

#[test]
fn ignored_attribute_is_the_same_only_if_it_restricts_nothing() {
    let users =
        "a\n Cisco-AVPair = \"lcp:interface-config=ip nat inside\"\nb\n Cisco-AVPair = \"ip:inacl=7\"\n";
    let report =
        judged(of_users(users), "[aaa]\nignore_attributes = ['lcp:interface-config=ip nat', 'ip:inacl']\n");
    assert_eq!(verdicts(&report), [("a", Same), ("b", Changed)]);
}

#[test]
fn users_file_is_merged_in_order_and_bad_lines_cost_only_their_user() {
    let text = "# Comment\r\n\
        DEFAULT Suffix == \"@old\"\r\n\tFilter-Id = missing,\r\n\tFall-Through = Yes\r\n\
        kept@old\n\tFilter-Id = gold\n\
        replaced@old\n\tFilter-Id := gold\n\
        \"with space\" Calling-Station-Id == \"030 1\"\n\n\tFall-Through = Yes\n\
        bound NAS-IP-Address == 192.0.2.7\n\
        barred Auth-Type := Reject\n\tFilter-Id = missing\n\
        broken Cleartext-Password := \"hunter2\n\
        torn\n\tReply-Message = two words\n\
        hunter2 was left here\n\
        $INCLUDE more\n$INCLUDE gone\n$INCLUDE- gone\n\
        DEFAULT Hint == \"CSLIP\"\n\tFramed-Protocol = SLIP\n\
        DEFAULT Realm == \"b.example\", Auth-Type := Accept\n\tFramed-Pool = b\n";
    let report = judged(of_users(text), "");
    let expected = [
        ("DEFAULT at users:2", Rejected),
        ("kept@old", Rejected),
        ("replaced@old", Same),
        ("with space", Same),
        ("bound", NotJudged),
        ("barred", Same),
        ("broken", NotJudged),
        ("torn", NotJudged),
        ("included", Same),
        ("DEFAULT at users:24", Rejected),
    ];
    assert_eq!((verdicts(&report), bad_lines(&report)), (expected.into(), vec![15, 17, 18, 20]));
    assert!(!format!("{report:?}").contains("hunter2"));
}

#[test]
fn groups_are_merged_by_priority_while_they_fall_through() {
    let reply = "username,attribute,op,value\nown,Filter-Id,=,gold\nalone,Fall-Through,=,No\n\
        Twice,Filter-Id,=,gold\nforced,Filter-Id,=,gold\n";
    let groups = "groupname,attribute,op,value\nbad,Filter-Id,=,missing\nend,Session-Timeout,=,60\n\
        on,Fall-Through,=,Yes\nforce,Filter-Id,:=,missing\n";
    let members = "username,groupname,priority\nown,bad,1\nalone,bad,1\ntwice,end,1\nforced,force,1\n\
        stops,bad,10\nstops,end,9\ngoes,bad,2\ngoes,on,1\n";
    let expected = [
        ("own", Same),
        ("alone", Same),
        ("Twice", NotJudged),
        ("forced", Rejected),
        ("twice", NotJudged),
        ("stops", Same),
        ("goes", Rejected),
    ];
    assert_eq!(verdicts(&judged(of_tables([reply, groups, members]), "")), expected);
}

#[test]
fn export_gives_the_same_result_however_it_was_saved() {
    let command = "lcp:interface-config=ip mtu 1400";
    for text in [
        format!(
            "username,attribute,op,value\nann,Cisco-AVPair,+=,\"{command}\nip nat inside\"\nbob,Filter-Id,:=,gold\n"
        ),
        format!(
            "id\tusername\tattribute\top\tvalue\n1\tann\tCisco-AVPair\t+=\t{command}\\nip nat inside\n2\tbob\tFilter-Id\t:=\t\"gold\"\n"
        ),
        format!(
            "Replies, March;;;\r\n;;;\r\n\"Value\";\"OP\";\"Attribute\";\"UserName\"\r\n\"{command};ip nat inside\";'+=;cisco-avpair;ann\r\n;;;\r\n\r\ngold;:=;FILTER-ID;bob"
        ),
        format!(
            " username | attribute | op | value\n---+---+--+---\n ann | Cisco-AVPair | += | {command}\\nip nat inside\n bob | Filter-Id | := | 'gold'\n(2 rows)\n"
        ),
    ] {
        let report = judged(of_tables([&text, "", ""]), "");
        assert_eq!(
            (verdicts(&report), bad_lines(&report)),
            (vec![("ann", Changed), ("bob", Same)], vec![]),
            "{text}"
        );
        assert!(report.causes.len() == 1 && report.causes[0].cause.contains("ip nat"), "{text}");
    }
    let error =
        Accounts::default().read_table(Table::Reply, "t", "1,ann,Filter-Id,=,gold\n").expect_err("no header");
    assert!(error.contains("username, attribute, op, value"), "{error}");
}

#[test]
fn bad_rows_are_reported_with_their_lines_and_the_rest_is_judged() {
    let text = "username,attribute,op,value\r\n\r\na,Filter-Id,#NAME?,gold\r\nb,Filter-Id,=\r\nc,Filter-Id,=,\"gold\r\n\
        d,Filter-Id,=,gold\r\ne,Filter-Id,=,gold,\r\nf,Filter-Id,=,gold\r\n";
    let report = judged(of_tables([text, "", ""]), "");
    assert_eq!(bad_lines(&report), [3, 4, 5, 7]);
    assert_eq!(report.counts, Counts { same: 2, not_judged: 4, bad_lines: 4, ..Counts::default() });
}

#[test]
fn last_accept_of_each_user_in_a_log_counts() {
    let record = |kind, lines| {
        format!("Sat Jan  9 05:00:00 2027\n\tPacket-Type = Access-{kind}\n{lines}\tTimestamp = 1\n\n")
    };
    let log = [
        record("Accept", "\tUser-Name = \"ann\"\n\tFilter-Id = \"missing\"\n"),
        record("Accept", "\tUser-Name = \"ann\"\n\tFilter-Id = \"gold\"\n\tMS-CHAP2-Success = 0x0153\n"),
        record("Reject", "\tUser-Name = \"ann\"\n\tFilter-Id = \"missing\"\n"),
        record("Accept", "\tFramed-IP-Address = 198.51.100.1\n\tClass = 0x01\n"),
        record("Accept", "\tFramed-IP-Address = 198.51.100.1\n\tClass = 0x02\n"),
    ];
    let mut accounts = Accounts::default();
    accounts.read_reply_log("log", &log.concat());
    accounts.read_reply_log("older", &log[0].replace("Timestamp = 1", "Timestamp = 0"));
    assert_eq!(verdicts(&judged(accounts, "")), [("ann", Same), ("the reply at log:20", NotJudged)]);
}

#[test]
fn incomplete_input_is_never_the_same() {
    let members = of_tables(["", "", "username,groupname\nann,homes\n"]);
    assert_eq!(verdicts(&judged(members, "")), [("ann", NotJudged)]);
    assert_eq!(verdicts(&judged(of_users("ann Pool-Name := static\n"), "")), [("ann", NotJudged)]);
    let checks = "username,attribute,op,value\nann,Cleartext-Password,:=,hunter2\n";
    let error = Accounts::default().read_table(Table::Reply, "t", checks).expect_err("it is radcheck");
    assert!(error.contains("only check items"), "{error}");
}

#[test]
fn switched_users_are_judged_only_if_they_are_about_to_move() {
    for (keys, verdict) in [
        ("realms = ['shop']", Same),
        ("realms = ['shop']\npercent = 100", Rejected),
        ("lacs = ['any']", Rejected),
    ] {
        let section = format!(
            "[[forward]]\nname = 'old'\nendpoints = ['192.0.2.9']\nsecret = 'a long secret'\n{keys}\n"
        );
        let report = judged(of_users("ann@shop\n Filter-Id = missing\n"), &section);
        assert_eq!(verdicts(&report), [("ann@shop", verdict)], "{keys}");
    }
}

#[test]
fn conflicts_between_users_are_found() {
    let line = "Filter-Id = two, Cisco-AVPair = holdfast:line-group=shop, Framed-IP-Address = 198.51.100.9";
    let users = [
        ("address", "Framed-IP-Address = 198.51.100.1", Changed),
        ("same-address", "Framed-IP-Address = 198.51.100.1", Changed),
        ("prefix", "Delegated-IPv6-Prefix = 2001:db8:7::/48", Changed),
        ("inner-prefix", "Delegated-IPv6-Prefix = 2001:db8:7:100::/56", Changed),
        ("route", "Framed-Route = \"203.0.113.0/28 0.0.0.0 1\"", Changed),
        ("same-route", "Framed-Route = \"203.0.113.0/28 0.0.0.0 1\"", Changed),
        ("backup-route", "Framed-Route = \"203.0.113.0/28 0.0.0.0 2\"", Same),
        ("host", "Framed-IP-Address = 198.51.100.2", Changed),
        ("route-to-host", "Framed-Route = \"198.51.100.2/32 0.0.0.0 1\"", Changed),
        ("line", line, Same),
        ("second-line", line, Same),
        ("first", "Framed-Pool = tiny", Changed),
        ("second", "Framed-Pool = tiny", Changed),
    ];
    let report =
        judged(of_users(&String::from_iter(users.map(|(name, reply, _)| format!("{name}\n {reply}\n")))), "");
    assert_eq!(verdicts(&report), users.map(|(name, _, verdict)| (name, verdict)));
    assert!(report.users[0].causes[0].ends_with("(198.51.100.1/32, with same-address)"), "{report:?}");
    assert!(report.users[11].causes[0].contains("has 1 addresses for 2 users"), "{report:?}");
}

#[test]
fn stubs_fail_the_check_until_they_are_filled_in_and_then_suffice() {
    let users = "ann\n Cisco-AVPair += ip:sub-qos-policy-out=fast, Cisco-AVPair += ip:inacl=101, Cisco-AVPair += ip:vrf-id=red,\n\
        \tCisco-AVPair += ip:addr-pool=shops, Filter-Id = fast\n";
    let stubs = judged(of_users(users), "").stubs;
    let values = [
        ("rate_down = \"FILL IN\"\nrate_up = \"FILL IN\"", "rate_down = '1M'"),
        ("rules = [\"FILL IN\"]", "rules = ['permit both ip from any to any']"),
        ("prefixes = [\"FILL IN\"]", "prefixes = ['10.7.0.0/24']"),
        ("id = \"FILL IN\"", "id = 1"),
    ];
    let filled_but = |skipped| {
        let others = values.iter().enumerate().filter(|(at, _)| *at != skipped);
        others.fold(stubs.clone(), |text, (_, (stub, value))| text.replace(stub, value))
    };
    (0..values.len())
        .for_each(|open| assert!(parse(&format!("{CONFIG}{}", filled_but(open))).is_err(), "{open}"));
    assert_eq!(verdicts(&judged(of_users(users), &filled_but(usize::MAX))), [("ann", Same)], "{stubs}");
}

proptest! {
    #[test]
    fn any_text_is_read_and_every_user_gets_a_verdict(
        words in prop::collection::vec("ann|DEFAULT|Filter-Id|Tunnel-Type:1|Attr-26\\.9\\.1|gold|0x|[:+=!]=?|[\"'`\\\\,;|#\t\n\r ]|[äß€]|[0-9]", 0..60),
    ) {
        let text = words.concat();
        let mut accounts = of_users(&text);
        accounts.read_reply_log("log", &text);
        for header in ["username,attribute,op,value", "username\tattribute\top\tvalue"] {
            accounts.read_table(Table::Reply, "table", &format!("{header}\n{text}")).expect("it has a header");
        }
        let users = accounts.user_count() as u64;
        let Counts { rejected, not_judged, changed, same, .. } = judged(accounts, "").counts;
        prop_assert_eq!(rejected + not_judged + changed + same, users);
    }
}
