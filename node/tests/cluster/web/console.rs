//! Tests the web console in Chromium, following the steps of a support call.

use std::time::Duration;

use nix::sys::signal::Signal;

use super::browser::{Browser, ENTER};
use super::{HttpClient, LacThread, PASSWORD, configure};
use crate::fixture::{TestCluster, others};

const XSS_USER_NAME: &str = "\"><img src=x onerror=alert(1)>&lt;";
const DELAY_MS: u64 = 150;

/// The number at the start of a text.
fn number(text: &str) -> f64 {
    text.split(' ').next().and_then(|number| number.parse().ok()).unwrap_or(0.0)
}

#[test]
#[ignore = "needs chromium and chromedriver"]
fn support_workflow_in_the_console_survives_a_failover() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1, 2, 3], &format!("[[user]]\nname = '{XSS_USER_NAME}'\npassword = 'pw'\n"));
    let mut nodes = cluster.start_three().map(Some);
    let lac = LacThread::new(&cluster, 1, 1);
    // Call 1 loses every fourth probe (the LCP echoes that measure the line), and gets the others late.
    lac.with(|caller| {
        let mut probes = 0_u32;
        caller.impair = Box::new(move |call, frame| match (call.get(), frame) {
            (1, [0xff, 3, 0xc0, 0x21, 9, .., b'H', b'F', _, _]) => {
                probes += 1;
                (!probes.is_multiple_of(4)).then_some(Duration::from_millis(DELAY_MS))
            }
            _ => Some(Duration::ZERO),
        });
    });
    [(1, "257"), (2, "258"), (3, XSS_USER_NAME)].into_iter().for_each(|(call, user)| lac.dial(call, user));
    let api = HttpClient::with_token(&cluster, 1, "read");
    let owner = api.session(&cluster, "257")["owner"].as_u64().unwrap() as u8;
    api.session(&cluster, XSS_USER_NAME);
    let [serving, arrival] = others(owner)[..] else { unreachable!() };
    let address = cluster.address(arrival);
    lac.with(move |caller| caller.send_to(&address));

    let browser = Browser::start(&cluster);
    browser.resize(1280, 900);
    browser.go(&format!("{}/lacs", HttpClient::anonymous(&cluster, serving).origin));
    browser.type_into("#name", "support");
    browser.type_into("#password", &format!("wrong{ENTER}"));
    browser.until_shows("[role=alert]", "The name or the password is wrong.");
    browser.type_into("#password", &format!("{PASSWORD}{ENTER}"));
    browser.until_shows("#lacs", "lac-1");
    browser.until_shows("footer", "UTC+05:30");
    browser.press(&format!("/onerror{ENTER}"));
    browser.until_shows("#verdict", XSS_USER_NAME);
    assert_eq!(browser.evaluate("document.querySelectorAll('main img').length"), 0);
    browser.type_into("#search", &format!("25{ENTER}"));
    browser.until_shows("main h2", "2 subscribers");
    browser.click("main a[href^='/line?who=257']");
    browser.until_shows("#verdict", "257 has been online since");
    browser.evaluate("window.isSamePage = true");
    shows_the_injected_loss_and_delay(&cluster, &browser);

    let session = browser.text("#sessions h2");
    nodes[usize::from(owner) - 1].take().unwrap().stop(Signal::SIGKILL);
    cluster.until("the page shows the new owner", || {
        let details = browser.text("#sessions dl").to_lowercase();
        others(owner).iter().any(|node| details.lines().any(|line| line.trim() == format!("node {node}")))
    });
    assert!(
        browser.text("#sessions h2") == session
            && browser.evaluate("window.isSamePage") == true
            && lac.is_up(1)
    );

    browser.click(".confirm summary");
    browser.click(".confirm button");
    browser.until_shows("#verdict .badge", "Offline");
    cluster.until("only that session has ended", || !lac.is_up(1) && lac.is_up(2));
    browser.click("#trace");
    browser.until_shows("#trace-state", "Tracing");
    lac.dial(9, "257");
    browser.until_shows("#trace-lines", "IPCP");
    browser.until_shows("#verdict .badge", "Online");
    cluster.until("two logins and a disconnect are marked", || {
        browser.evaluate("document.querySelectorAll('.graph .mark').length") == 3
    });

    browser.resize(360, 740);
    let fits = || browser.evaluate("document.documentElement.scrollWidth <= innerWidth") == true;
    assert!(fits());
    browser.click("#sessions a[href^='/lac?']");
    browser.until_shows("#worst tbody", "258");
    assert!(fits());
    browser.click("header nav a");
    browser.until_shows("#problems", &format!("Node {owner} is unresponsive"));
    assert!(fits() && browser.text("#totals").contains("2 of 3"));
    nodes[usize::from(serving) - 1].take().unwrap().stop(Signal::SIGKILL);
    browser.until_shows("#connection", "The node does not answer");
    assert_eq!(browser.errors(), [(); 0].map(|()| serde_json::Value::Null));
}

/// Waits until the page, which refreshes automatically, shows the injected loss and delay.
fn shows_the_injected_loss_and_delay(cluster: &TestCluster, browser: &Browser<'_>) {
    let mut stats = Vec::new();
    cluster.until("twenty probes are shown", || {
        let all =
            browser.evaluate("[...document.querySelectorAll('#quality dd *')].map((it) => it.innerText)");
        stats = serde_json::from_value::<Vec<String>>(all).unwrap_or_default();
        stats.get(1).and_then(|it| it.split_once(" of ")).is_some_and(|(_, probes)| number(probes) >= 20.0)
    });
    let (lost, probes) =
        stats[1].split_once(" of ").map(|(lost, probes)| (number(lost), number(probes))).unwrap();
    // A change of the probing node leaves the outcome of a few probes unknown.
    assert!(
        (lost - probes / 4.0).abs() <= 2.0 && (number(&stats[0]) - 100.0 * lost / probes).abs() <= 0.5,
        "{stats:?}"
    );
    // A busy machine adds to the delay, so there is no upper bound.
    let (lowest, mean) = (number(&stats[3]), number(&stats[2]));
    assert!(lowest >= DELAY_MS as f64 - 10.0 && mean >= lowest, "{stats:?}");
    browser.until_shows("#verdict", "% loss since");
    assert_eq!(browser.evaluate("document.querySelector('.graph .fill.loss').getBBox().height > 0"), true);
}
