//! Tests moving a share of the lines between two LNSs, and the selectors that go with it.

use serde_json::Value;

use super::{NEXT_POOL, forward_section, start_next_lns};
use crate::fixture::{TestCluster, text};
use crate::test_lac::open_tunnel;

const LINES: u16 = 40;

fn run(cluster: &TestCluster, command: &str) -> String {
    cluster.printed(2, &Vec::from_iter(command.split(' ')))
}

fn users(cluster: &TestCluster, command: &str) -> Vec<String> {
    let listed: Vec<Value> =
        serde_json::from_str(&run(cluster, &format!("{command} --json"))).unwrap_or_default();
    let mut users = Vec::from_iter(listed.iter().map(|it| it["user"].as_str().unwrap().to_owned()));
    users.sort();
    users
}

#[test]
fn raised_share_moves_only_the_lines_that_are_placed_elsewhere() {
    let cluster = TestCluster::new();
    let section = forward_section(&cluster, "percent = 75\nnever_users = ['257']\nalways_users = ['258']");
    let section = section.replace(&format!("\"{}\", ", cluster.address(0)), "");
    cluster.configure_three(&section);
    let (_next, _nodes) = (start_next_lns(&cluster, NEXT_POOL), cluster.start_three());
    let mut caller = open_tunnel(&cluster, 1, 1);
    (1..=LINES).for_each(|call| _ = caller.place_call(call));
    let all_online = || users(&cluster, "sessions --lac-profile any").len() == usize::from(LINES);
    caller.until("all are online", |caller| caller.lac.line.calls.values().all(|call| call.client.is_up()));
    cluster.until("all are listed", all_online);
    let (here, there) = (users(&cluster, "sessions --local"), users(&cluster, "sessions --switched"));
    assert!(
        here.len() > 3 && there.len() > 20 && here[0] == "257" && there[0] == "258",
        "{here:?} {there:?}"
    );
    for selector in ["--pool p", "--prefix 100.64.0.0/16", "--vrf default"] {
        assert_eq!(users(&cluster, &format!("sessions {selector}")), here, "{selector}");
    }
    for selector in ["--placed-elsewhere", "--policy gold", "--realm isp.example", "--pool p --switched"] {
        assert_eq!(run(&cluster, &format!("sessions {selector} --json")), "[]\n", "{selector}");
    }
    assert!(run(&cluster, "disconnect --pool q").contains("no [[pool]] \"q\""));
    assert!(run(&cluster, "why 257").contains("The user is served here, because never_users"));
    assert!(run(&cluster, &format!("why {}", there[1])).contains("switches 75 %, the numbers from 25 up"));

    cluster.edit_three(|file| file.replace("percent = 75", "percent = 40"));
    let due = users(&cluster, "disconnect --placed-elsewhere --dry-run");
    assert!(due.len() > 3 && due.iter().all(|user| there[1..].contains(user)), "{due:?}");
    assert!(
        all_online() && run(&cluster, &format!("why {}", due[0])).contains("next login will be served here")
    );
    std::thread::scope(|scope| {
        let command = scope.spawn(|| run(&cluster, "disconnect --placed-elsewhere --rate 50/s"));
        let ended = |caller: &holdfast_lab::caller::ConnectedLac| {
            let over = caller.lac.line.calls.values().filter(|call| call.over);
            Vec::from_iter(over.map(|call| text(&call.client.name)))
        };
        caller.until("they are disconnected", |caller| command.is_finished() && ended(caller) == due);
        assert!(command.join().unwrap().contains(&format!("{} sessions disconnected", due.len())));
    });
    for (call, user) in (LINES + 1..).zip(&due) {
        let id = caller.place_call(call);
        caller.lac.call(id).client.name = user.clone().into();
        caller.until("it is back", |caller| caller.lac.call(id).client.is_up());
    }
    let mut expected = [here, due].concat();
    expected.sort();
    cluster.until("they are served here", || users(&cluster, "sessions --local") == expected);
    assert_eq!(users(&cluster, "sessions --placed-elsewhere"), [""; 0]);
}
