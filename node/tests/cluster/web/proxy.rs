//! Tests trusted proxies and single sign-on, also with the manual's nginx configuration and Chromium.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use holdfast_host::process::Process;
use holdfast_lab::apt::{DebianRelease, library_path};

use super::browser::{Browser, ENTER};
use super::{HttpClient, LacThread, PASSWORD, configure};
use crate::fixture::TestCluster;

const MANUAL: &str = include_str!("../../../../docs/console.md");
const SECRET: &str = "0123456789abcdef0123456789abcdef";
const GROUPS: &str = "sso_read_groups = ['sales']\nsso_support_groups = ['helpdesk']\n";

fn until_logged(cluster: &TestCluster, text: &str) {
    cluster.until(text, || cluster.log(1).contains(text));
}

#[test]
fn forwarded_address_and_scheme_apply_only_from_a_trusted_proxy() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, direct) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let with = |name, value| direct.clone().with_header(name, value);
    let from = |chain| with("x-forwarded-for", chain).with_header("x-forwarded-proto", "https");
    let log_in = |client: HttpClient, password| {
        client.post_form("/login", &[("name", "read"), ("password", password)])
    };
    let is_secure = |client| log_in(client, PASSWORD).header("set-cookie").ends_with("; Secure");
    assert!(!is_secure(from("192.0.2.1")));
    until_logged(&cluster, "client=127.0.0.1 scheme=\"http\"");
    assert_eq!(cluster.counter(1, "web_proxy_headers_ignored_total"), 1);
    let by_origin = ["https://lns.example", "null", "http://localhost"]
        .map(|origin| is_secure(with("origin", origin).with_header("sec-fetch-site", "same-origin")));
    assert_eq!(by_origin, [true, true, false]);

    cluster.edit(1, |file| format!("{file}trusted_proxies = ['127.0.0.1']\n"));
    assert!((0..10).any(|_| log_in(from("192.0.2.1"), "wrong").status == 429));
    assert_eq!(log_in(from("192.0.2.2, 192.0.2.1"), PASSWORD).status, 429);
    assert!(is_secure(from("192.0.2.2")));
    until_logged(&cluster, "client=192.0.2.2 scheme=\"https\"");
}

#[test]
fn single_sign_on_needs_the_address_the_secret_and_a_mapped_group() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], &format!("trusted_proxies = ['127.0.0.1']\n{GROUPS}"));
    let (_node, direct) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let named = |user, groups| {
        direct.clone().with_header("x-forwarded-user", user).with_header("x-forwarded-groups", groups)
    };
    let proven = |user, groups| named(user, groups).with_header("x-holdfast-proxy-secret", SECRET);
    let account = |client: HttpClient| client.get("/api/v1/account");
    // The user has the name of a local account, and must not get that account's role.
    let user = || proven("operate", "sales, other, helpdesk");
    assert_eq!(account(user()).status, 401);
    cluster.edit(1, |file| format!("{file}sso_secret = '{SECRET}'\n"));
    assert_eq!(account(user()).text, r#"{"name":"sso:operate","role":"support"}"#);
    for (client, status) in [
        (named("ann", "sales"), 401),
        (named("ann", "sales").with_header("x-holdfast-proxy-secret", &SECRET[1..]), 401),
        (proven("", "sales"), 401),
        (proven("ann", "presales,"), 403),
        (user().with_header("x-forwarded-groups", "sales"), 400),
        (user().with_header("sec-fetch-site", "cross-site"), 403),
        (user().with_header("authorization", "Bearer revoked"), 401),
        (user().with_header("authorization", "Basic YTpi"), 200),
    ] {
        assert_eq!(account(client.clone()).status, status, "{:?}", client.headers);
    }
    assert_eq!(account(user().logged_in("read")).json()["name"], "read");
    let forms = [user(), proven("ann", "helpdesk")].map(|owner| {
        let page = owner.get("/lacs");
        user()
            .post_form(
                "/disconnect",
                &[("session", "1/1"), ("acct_session_id", "x"), ("csrf", page.field("csrf"))],
            )
            .status
    });
    assert_eq!(forms, [404, 403]);
    cluster.edit(1, |file| file.replace("['127.0.0.1']", "['127.0.0.2']"));
    assert_eq!(account(user()).status, 401);
    until_logged(&cluster, "a single sign-on failed");
    assert!(!cluster.log(1).contains(&SECRET[1..]));
}

/// Runs the manual's two servers on the cluster's addresses 2 and 3, and an authentication service on address 4.
/// nginx connects from address 0. It is unpacked, because installing it would start a system service.
fn start_nginx(cluster: &TestCluster) -> Process {
    let certificate = rcgen::generate_simple_self_signed(["lns.example.net".to_owned()]).unwrap();
    fs::write(cluster.path("lns.pem"), certificate.cert.pem()).unwrap();
    fs::write(cluster.path("lns.key"), certificate.signing_key.serialize_pem()).unwrap();
    let [source, node, plain, sso, service] = [0, 1, 2, 3, 4].map(|number| cluster.address(number));
    let servers = String::from_iter(MANUAL.split("```").filter_map(|block| block.strip_prefix("text\n")))
        .replacen("listen 443", &format!("listen {plain}:8443"), 1)
        .replacen("listen 443", &format!("listen {sso}:8443"), 1)
        .replace("127.0.0.1:9702", &format!("{node}:9702"))
        .replace("127.0.0.1:4180", &format!("{service}:4180"))
        .replace("/etc/nginx/", "")
        .replace("SECRET", SECRET);
    assert!(!servers.contains("listen 443") && !servers.contains("127.0.0.1"), "{servers}");
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"))
        .concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\n\
         http {{ access_log off; proxy_bind {source}; {paths} {servers}\n\
         server {{ listen {service}:4180; add_header X-Auth-Request-User ann;\n\
         add_header X-Auth-Request-Groups staff,helpdesk; return 204; }} }}"
    );
    fs::write(cluster.path("nginx.conf"), config).unwrap();
    let tree = DebianRelease::host().unpacked(&["nginx"]).unwrap();
    let nginx = Process::start(
        Command::new(tree.join("usr/sbin/nginx"))
            .env("LD_LIBRARY_PATH", library_path(&tree, &[]))
            .args(["-e", "stderr", "-c", "nginx.conf", "-p"])
            .arg(cluster.dir.path()),
    );
    cluster.until("nginx listens", || TcpStream::connect((service.as_str(), 4180)).is_ok());
    nginx
}

#[test]
#[ignore = "needs chromium, chromedriver and apt"]
fn console_works_behind_nginx_with_a_password_and_with_single_sign_on() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let _nginx = start_nginx(&cluster);
    let (_node, api) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "operate"));
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "257");
    api.session(&cluster, "257");
    let (browser, proxy) = (Browser::start(&cluster), cluster.address(0));
    let open_line = |server| browser.go(&format!("https://{}:8443/line?who=257", cluster.address(server)));
    browser.resize(1280, 900);
    open_line(2);
    browser.type_into("#name", "read");
    browser.type_into("#password", &format!("{PASSWORD}{ENTER}"));
    browser.until_shows("#verdict", "Online");
    let cookies = browser.cookies();
    assert!(cookies.len() == 3 && cookies.iter().all(|it| it["secure"] == true), "{cookies:?}");
    until_logged(&cluster, &format!("operator=\"read\" client={proxy} "));
    open_line(3);
    browser.until_shows("h1", "Log in");

    cluster.edit(1, |file| format!("{file}trusted_proxies = ['{proxy}']\nsso_secret = '{SECRET}'\n{GROUPS}"));
    open_line(2);
    until_logged(&cluster, "operator=\"read\" client=127.0.0.1 ");
    open_line(3);
    browser.until_shows(".account", "sso:ann support");
    let forged =
        "fetch('/api/v1/account', { headers: { 'X-Forwarded-User': 'eve' } }).then((it) => it.json())";
    assert_eq!(browser.evaluate(forged)["name"], "sso:ann");
    browser.click("#trace");
    browser.until_shows("#trace-state", "Tracing");
    browser.click(".confirm summary");
    browser.click(".confirm .danger");
    cluster.until("the session has ended", || !lac.is_up(1));
    until_logged(
        &cluster,
        "operator=\"sso:ann\" client=127.0.0.1 request=\"POST /disconnect\" subscribers=\"257\"",
    );
    assert_eq!(browser.errors(), [""; 0]);
}
