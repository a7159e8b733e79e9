//! Tests logouts, and a PC that several operators share.

use super::{HttpClient, PASSWORD, configure};
use crate::fixture::TestCluster;

#[test]
fn logout_from_an_older_tab_works_and_outlasts_the_account() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, anonymous) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let log_out = |client: &HttpClient, csrf: &str, origin: &str| {
        client.clone().with_header("origin", origin).post_form("/logout", &[("csrf", csrf)]).status
    };
    let first = anonymous.clone().logged_in("read");
    let older_tab = first.get("/");
    assert_eq!(log_out(&first, older_tab.field("csrf"), &first.origin), 303);
    let second = anonymous.clone().logged_in("read");
    assert_eq!(log_out(&second, older_tab.field("csrf"), "http://portal.example"), 403);
    assert_eq!(second.get("/").status, 200);
    assert_eq!(log_out(&second, older_tab.field("csrf"), &second.origin), 303);
    assert_eq!([&first, &second].map(|client| client.get("/").status), [303; 2]);

    let keys = || std::fs::read_to_string(cluster.path("1/web-keys")).unwrap_or_default();
    let third = anonymous.clone().logged_in("support");
    let rename = |file: &str, [old, new]: [&str; 2]| {
        ["read", "support"].iter().fold(file.to_owned(), |file, name| {
            file.replace(&format!("name = '{old}{name}'"), &format!("name = '{new}{name}'"))
        })
    };
    cluster.edit(1, |file| rename(file, ["", "other "]));
    cluster.until("the removal is stored", || keys().contains("\"support\"") && third.get("/").status == 303);
    cluster.edit(1, |file| rename(file, ["other ", ""]));
    assert_eq!([&first, &second, &third].map(|client| client.get("/").status), [303; 3]);
    assert_eq!(anonymous.logged_in("read").get("/").status, 200);
}

#[test]
fn wrong_passwords_from_elsewhere_lock_out_no_user_of_a_shared_pc() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, anonymous) = (cluster.start(1), HttpClient::anonymous(&cluster, 1));
    let log_in = |known: &str, name, password| {
        let browser = anonymous.clone().with_header("cookie", known);
        browser.post_form("/login", &[("name", name), ("password", password)])
    };
    let mut known = "other=1".to_owned();
    for name in ["read", "support"] {
        let login = log_in(&known, name, PASSWORD);
        let cookies = format!("{}; {known}", login.header("set-cookie").split(';').next().unwrap());
        let page = anonymous.clone().with_header("cookie", &cookies).get("/");
        known = page.header("set-cookie").split(';').next().unwrap().to_owned();
    }
    assert!((0..10).any(|_| log_in("other=1", "read", "wrong").status == 429));
    assert_eq!(log_in(&known, "read", PASSWORD).status, 303);
}
