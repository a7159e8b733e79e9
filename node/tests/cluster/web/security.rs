//! Tests of the web server's authentication, CSRF protection, TLS and request limits, and that rejected
//! requests do not affect sessions.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::{fs, thread};

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::{HttpClient, LacThread, PASSWORD, configure, ids};
use crate::fixture::{TestCluster, text};

#[test]
fn console_refuses_anonymous_users_lower_roles_and_forged_forms() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, anonymous) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "257");
    let session = HttpClient::with_token(&cluster, 1, "read").session(&cluster, "257");
    let [reader, supporter] = ["read", "support"].map(|role| anonymous.clone().logged_in(role));
    for page in
        ["/", "/search?q=nobody", "/line?who=257", "/lacs", "/lac?name=any", "/lines?lac=any", "/timeline"]
    {
        assert_eq!(anonymous.get(page).header("location"), format!("/login?{}", super::query("next", page)));
        let answer = reader.get(page);
        assert!(
            answer.status == 200
                && answer.header("content-security-policy").starts_with("default-src 'none'"),
            "{answer:?}"
        );
    }
    let [plain, full] = [&reader, &supporter].map(|client| client.get("/line?who=257"));
    assert!(
        ["/disconnect", "/api/v1/trace"].iter().all(|it| full.text.contains(it) && !plain.text.contains(it))
    );
    let disconnect = |client: &HttpClient, csrf, name| {
        client
            .post_form(
                "/disconnect",
                &[("session", &ids(&session)), ("acct_session_id", name), ("csrf", csrf)],
            )
            .status
    };
    let (csrf, name) = (full.field("csrf"), full.field("acct_session_id"));
    assert_eq!(disconnect(&anonymous, csrf, name), 303);
    assert_eq!(disconnect(&reader, plain.field("csrf"), name), 403);
    assert_eq!(disconnect(&supporter, plain.field("csrf"), name), 403);
    assert_eq!(disconnect(&supporter, csrf, "an earlier session"), 404);
    for (header, value) in
        [("origin", "http://portal.example"), ("origin", "null"), ("sec-fetch-site", "same-site")]
    {
        let forged = supporter.clone().with_header(header, value);
        assert_eq!(disconnect(&forged, csrf, name), 403);
        assert_eq!(forged.get("/api/v1/trace?who=257").status, 403);
        assert_eq!(forged.post_form("/login", &[("name", "read"), ("password", PASSWORD)]).status, 403);
    }
    assert_eq!(supporter.send("DELETE", &format!("/api/v1/sessions/{}", ids(&session)), "").status, 403);
    assert!(lac.is_up(1));
    assert_eq!(disconnect(&supporter.clone().with_header("origin", &supporter.origin), csrf, name), 303);
    cluster.until("the session has ended", || !lac.is_up(1));
    assert!(!cluster.log(1).contains(csrf) && !cluster.log(1).contains(PASSWORD));
}

#[test]
fn bad_requests_and_floods_are_rejected_without_affecting_sessions() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "operate"));
    let bad = [
        ("GET", "/sessions?limit=0", "", 400, "limit"),
        ("GET", "/sessions?usr=257", "", 400, "unknown field `usr`"),
        ("GET", "/sessions?after=x", "", 400, "TUNNEL/SESSION"),
        ("GET", "/sessions/0/70000", "", 400, "70000"),
        ("GET", "/sessions/7/7", "", 404, "does not exist"),
        ("GET", "/events?user=257", "", 400, "no parameters"),
        ("GET", "/why", "", 400, "who"),
        ("GET", "/graph/png?lac=any", "", 400, "svg"),
        ("GET", "/graph/svg?lac=any&user=257", "", 400, "either"),
        ("GET", "/graph/svg?lac=any&last=yesterday", "", 400, "period"),
        ("GET", "/status?node=9", "", 404, "not a member"),
        ("GET", "/links/x.y/svg", "", 403, "invalid"),
        ("GET", "/nothing", "", 404, "openapi.json"),
        ("GET", "/shutdown", "", 405, "Allow"),
        ("POST", "/shutdown", "", 400, "node"),
        ("POST", "/forget", "{", 400, "JSON"),
        ("POST", "/disconnect-user", r#"{"user": ""}"#, 400, "empty"),
        ("POST", "/disconnect-lac", r#"{"lac": "any", "rate": "51/s"}"#, 400, "50/s"),
        ("POST", "/forget", &" ".repeat(8_193), 413, "8192 bytes"),
    ];
    for (method, path, body, status, hint) in bad {
        let answer = client.send(method, &format!("/api/v1{path}"), body);
        assert!(
            answer.status == status && answer.json()["message"].as_str().unwrap().contains(hint),
            "{path}: {answer:?}"
        );
    }
    assert_eq!(client.get("/api/v1/graph/svg?lac=any&last=4294967295d").status, 200);
    assert_eq!((cluster.counter(1, "web_bad_requests_total"), cluster.hits(1, "web_request_size")), (13, 1));

    let anonymous = HttpClient::anonymous(&cluster, 1);
    let log_in = |name, password| anonymous.post_form("/login", &[("name", name), ("password", password)]);
    assert_eq!([(); 5].map(|()| log_in("read", "wrong").status), [401; 5]);
    let throttled = (0..3).map(|_| log_in("read", "wrong")).find(|answer| answer.status == 429).unwrap();
    assert!(throttled.header("retry-after").parse::<u32>().unwrap() > 0);
    assert_eq!([(); 7].map(|()| log_in("support", PASSWORD).status), [303; 7]);

    cluster.edit(1, |file| format!("{file}requests_per_second = 5\n"));
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "257");
    let idle: Vec<_> = (0..300).map(|_| TcpStream::connect((cluster.address(1), 9702)).unwrap()).collect();
    let flood = || {
        (0..200)
            .filter(|_| client.open("GET", "/api/v1/why?who=25", "").is_ok_and(|it| it.status() == 429))
            .count()
    };
    let refused: usize = thread::scope(|scope| {
        let floods = [(); 4].map(|()| scope.spawn(flood));
        lac.dial(2, "258");
        floods.into_iter().map(|flood| flood.join().unwrap()).sum()
    });
    assert!(refused > 0 && cluster.hits(1, "web_request_rate") > 0 && cluster.hits(1, "web_connections") > 0);
    assert_eq!(
        HttpClient::with_token(&cluster, 1, "read").get("/api/v1/account").status,
        200,
        "each account has its own rate limit"
    );
    cluster.until("both calls are online", || lac.is_up(1) && lac.is_up(2));
    drop(idle);
}

#[test]
fn generated_token_and_password_accounts_work_over_tls() {
    let cluster = TestCluster::new();
    let generated = rcgen::generate_simple_self_signed(["lns.example".to_owned()]).unwrap();
    fs::write(cluster.path("web.pem"), generated.cert.pem()).unwrap();
    fs::write(cluster.path("web.key"), generated.signing_key.serialize_pem()).unwrap();
    fs::write(cluster.path("password"), "\u{feff}pässword of twelve\r\n").unwrap();
    let token = cluster.holdfast(&["account", "token", "a \"portal\"", "--role", "read"]);
    let password = cluster.holdfast(&[
        "account",
        "password",
        "desk",
        "--role",
        "support",
        "--password-file",
        "password",
    ]);
    let files = format!("certificate = {:?}\nkey = {:?}\n", cluster.path("web.pem"), cluster.path("web.key"));
    configure(&cluster, &[1], &(files + &text(&token.stdout) + &text(&password.stdout)));
    let _node = cluster.start(1);
    let mut roots = RootCertStore::empty();
    roots.add(generated.cert.der().clone()).unwrap();
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("the provider has them");
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let send = |head: &str, body: &str| {
        let connection = ClientConnection::new(config.clone(), "lns.example".try_into().unwrap()).unwrap();
        let (mut stream, mut answer) = (
            StreamOwned::new(connection, TcpStream::connect((cluster.address(1), 9702)).ok()?),
            String::new(),
        );
        write!(
            stream,
            "{head}\r\nHost: lns.example\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .ok()?;
        stream.read_to_string(&mut answer).ok().map(|_| answer)
    };
    let token = text(&token.stderr).split_whitespace().last().unwrap().to_owned();
    let account = format!("GET /api/v1/account HTTP/1.1\r\nAuthorization: Bearer {token}");
    cluster.until("the token works", || {
        send(&account, "").is_some_and(|answer| answer.contains(r#""name":"a \"portal\"""#))
    });
    let login = send(
        "POST /login HTTP/1.1\r\nContent-Type: application/x-www-form-urlencoded",
        "name=desk&password=p%C3%A4ssword+of+twelve",
    )
    .unwrap();
    assert!(login.starts_with("HTTP/1.1 303") && login.contains("HttpOnly; SameSite=Lax; Secure"), "{login}");
}

#[test]
fn subscriber_page_shows_one_access_line_and_is_always_audit_logged() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "[log]\nlevel = 'error'\n");
    let (_node, reader) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "read"));
    let lac = LacThread::new(&cluster, 1, 1);
    // Two lines log in as the same user. Their calling numbers are 0301 and 0302.
    [1, 2].into_iter().for_each(|call| lac.dial(call, "257"));
    let bins = |line| {
        reader.get(&format!("/api/v1/graph/json?user=257&line={line}")).json()["bins"]
            .as_array()
            .unwrap()
            .len()
    };
    cluster.until("both lines are measured", || bins("0301") > 0 && bins("0302") > 0);
    assert_eq!(bins("0303"), 0);
    lac.with(|caller| caller.hang_up(1));
    cluster.until("the first line is offline", || {
        reader.get("/line?who=257&line=0301").text.contains(">Offline<")
    });
    let other = reader.get("/line?who=257&line=0302");
    assert!(other.text.contains(">Online"), "{other:?}");
    assert!(reader.get("/line?who=57").text.contains(">No calls<"));
    assert_eq!(reader.get("/search?q=0301").header("location"), "/line?who=257&line=0301");
    assert_eq!(reader.get("/search?q=57").header("location"), "/line?who=257");
    assert_eq!(reader.send("POST", "/api/v1/forget", r#"{"user": "258"}"#).status, 403);
    cluster.until("the query and the refusal are logged", || {
        let log = cluster.log(1);
        log.contains("who=257 line=0302")
            && log.lines().any(|line| line.contains("refused") && line.contains("258"))
    });
}
