//! The HTTP API and the console, on real nodes.

mod api;
mod audit;
mod blackholes;
mod browser;
mod console;
mod desk;
mod events;
mod fairness;
mod finalize;
mod limited_tokens;
mod logins;
mod navigation;
mod outages;
mod proxy;
mod schema;
mod security;
mod selection;
mod shutdown;
mod states;
mod timeline;
mod trace;

use std::io::{BufRead, BufReader};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use holdfast_host::process::WAIT_TIMEOUT;
use holdfast_lab::caller::ConnectedLac;
use holdfast_protocol::SessionId;
use holdfast_web::credentials::{ITERATIONS_IF_RANDOM, hash_password, hash_token};
use serde_json::Value;
use ureq::http::{Request, Response};

use crate::fixture::{POOL, TestCluster};
use crate::test_lac::open_tunnel;

/// The roles. Each has a test account of the same name.
const ROLES: [&str; 4] = ["read", "support", "operate", "intercept"];
const PASSWORD: &str = "correct horse";

fn token(account: &str) -> String {
    format!("token-of-{account}")
}

/// Adds `[web]`, the accounts and more sections to the files of some nodes, which form the cluster. Each node
/// has its own address.
fn configure(cluster: &TestCluster, nodes: &[u8], more: &str) {
    let password = hash_password(PASSWORD.as_bytes(), ITERATIONS_IF_RANDOM);
    let accounts = ROLES.map(|role| {
        let token = hash_token(&token(role));
        format!("[[account]]\nname = '{role}'\nrole = '{role}'\npassword_hash = '{password}'\ntoken_hash = '{token}'\n")
    });
    for node in nodes {
        cluster.configure(*node, nodes, POOL, "");
        let web = format!("[web]\nlisten = ['{}:9702']\n", cluster.address(*node));
        cluster.rewrite(*node, |file| file + &accounts.concat() + &web + more);
    }
}

/// An HTTP client of one node, which sends the same headers with each request.
#[derive(Clone)]
struct HttpClient {
    origin: String,
    headers: Vec<(&'static str, String)>,
}

#[derive(Debug)]
struct HttpResponse {
    status: u16,
    headers: ureq::http::HeaderMap,
    text: String,
}

impl HttpClient {
    fn anonymous(cluster: &TestCluster, node: u8) -> Self {
        let client = Self { origin: format!("http://{}:9702", cluster.address(node)), headers: Vec::new() };
        cluster.until("the node serves the API", || {
            client.open("GET", "/login", "").is_ok_and(|it| it.status() == 200)
        });
        client
    }

    fn with_token(cluster: &TestCluster, node: u8, account: &str) -> Self {
        Self::anonymous(cluster, node).with_header("authorization", &format!("Bearer {}", token(account)))
    }

    fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// Logs in through the form, and returns a client that sends the session cookie.
    fn logged_in(self, account: &str) -> Self {
        let answer = self.post_form("/login", &[("name", account), ("password", PASSWORD)]);
        assert_eq!(answer.status, 303, "{answer:?}");
        self.with_header("cookie", answer.header("set-cookie").split(';').next().unwrap())
    }

    fn open(&self, method: &str, path: &str, body: &str) -> Result<Response<ureq::Body>, ureq::Error> {
        let config = ureq::Agent::config_builder().proxy(None).http_status_as_error(false).max_redirects(0);
        let mut request = Request::builder().method(method).uri(format!("{}{path}", self.origin));
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        let agent = ureq::Agent::from(config.timeout_global(Some(WAIT_TIMEOUT)).build());
        match method {
            "POST" => agent.run(request.body(body)?),
            _ => agent.run(request.body(())?),
        }
    }

    fn send(&self, method: &str, path: &str, body: &str) -> HttpResponse {
        let (head, mut body) = self.open(method, path, body).unwrap().into_parts();
        HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            text: body.read_to_string().unwrap(),
        }
    }

    fn get(&self, path: &str) -> HttpResponse {
        self.send("GET", path, "")
    }

    fn post_form(&self, path: &str, fields: &[(&str, &str)]) -> HttpResponse {
        let client = self.clone().with_header("content-type", "application/x-www-form-urlencoded");
        client.send("POST", path, &serde_urlencoded::to_string(fields).unwrap())
    }

    /// The data of each server-sent event.
    fn events(&self, method: &str, path: &str, body: &str) -> impl Iterator<Item = Value> + use<> {
        let response = self.open(method, path, body).unwrap();
        assert_eq!(response.headers()["content-type"], "text/event-stream", "{path}");
        let lines = BufReader::new(response.into_body().into_reader()).lines().map(Result::unwrap);
        lines.filter_map(|line| Some(serde_json::from_str(line.strip_prefix("data: ")?).unwrap()))
    }

    /// Waits until a user is online.
    fn session(&self, cluster: &TestCluster, user: &str) -> Value {
        let (path, mut session) = (format!("/api/v1/sessions?{}", query("user", user)), Value::Null);
        cluster.until("the user is online", || {
            session = self.get(&path).json()["items"][0].clone();
            session["state"] == "open"
        });
        session
    }
}

impl HttpResponse {
    fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("{self:?}"))
    }

    /// The value of a form's field.
    fn field(&self, name: &str) -> &str {
        let (_, after) =
            self.text.split_once(&format!("name=\"{name}\" value=\"")).unwrap_or_else(|| panic!("{self:?}"));
        after.split('"').next().unwrap()
    }
}

fn query(name: &str, value: &str) -> String {
    serde_urlencoded::to_string([(name, value)]).unwrap()
}

fn ids(session: &Value) -> String {
    format!("{}/{}", session["tunnel_id"], session["session_id"])
}

/// A LAC that runs on its own thread until it is dropped.
struct LacThread(mpsc::Sender<LacTask>);

type LacTask = Box<dyn FnOnce(&mut ConnectedLac) + Send>;

impl LacThread {
    fn new(cluster: &TestCluster, node: u8, tunnel: u16) -> Self {
        let mut caller = open_tunnel(cluster, node, tunnel);
        let (sender, steps) = mpsc::channel::<LacTask>();
        thread::spawn(move || {
            loop {
                match steps.try_recv() {
                    Ok(step) => step(&mut caller),
                    Err(mpsc::TryRecvError::Empty) => caller.step(),
                    Err(mpsc::TryRecvError::Disconnected) => return,
                }
            }
        });
        Self(sender)
    }

    fn with<T: Send + 'static>(&self, step: impl FnOnce(&mut ConnectedLac) -> T + Send + 'static) -> T {
        let (sender, result) = mpsc::channel();
        self.0.send(Box::new(move |caller| _ = sender.send(step(caller)))).unwrap();
        result.recv_timeout(WAIT_TIMEOUT + Duration::from_secs(1)).unwrap()
    }

    fn dial(&self, call: u16, user: &str) {
        let name = user.as_bytes().to_vec();
        self.with(move |caller| {
            let id = caller.place_call(call);
            caller.lac.call(id).client.name = name;
        });
    }

    fn is_up(&self, call: u16) -> bool {
        self.with(move |caller| {
            let call = caller.lac.call(SessionId::new(call).unwrap());
            call.client.is_up() && !call.over
        })
    }
}
