//! Tests that the trace of a line's page shows that line alone, and all of it.

use super::{HttpClient, LacThread, configure, query};
use crate::fixture::TestCluster;

const ANN: (&str, &str) = ("ann@isp", "port 1");
/// Ann's name and number are parts of hers.
const JOANN: (&str, &str) = ("joann@isp", "port 10");

fn dial(cluster: &TestCluster, lac: &LacThread, call: u16, (user, number): (&str, &'static str)) {
    lac.with(move |caller| caller.lac.line.calling_number = Some(number.into()));
    lac.dial(call, user);
    cluster.until("the call is online", || lac.is_up(call));
}

#[test]
fn trace_follows_one_line_through_a_redial_however_its_page_was_reached() {
    let cluster = TestCluster::new();
    let users = [ANN, JOANN].map(|(user, _)| format!("[[user]]\nname = '{user}'\npassword = 'pw'\n"));
    configure(&cluster, &[1, 2, 3], &users.concat());
    let _nodes = cluster.start_three();
    let (lac, client) = (LacThread::new(&cluster, 1, 1), HttpClient::with_token(&cluster, 2, "support"));
    let mut call = 1;
    dial(&cluster, &lac, call, ANN);
    for way in ["user", "address", "calling_number"] {
        let who = client.session(&cluster, ANN.0)[way].as_str().unwrap().to_owned();
        let page = client.get(&format!("/line?{}", query("who", &who))).text;
        let url = page.split("data-url=\"").nth(1).and_then(|rest| rest.split('"').next()).unwrap();
        let trace = client.events("GET", &url.replace("&amp;", "&"), "");
        lac.with(move |caller| caller.hang_up(call));
        // Joann may get the address that Ann has had.
        dial(&cluster, &lac, call + 1, JOANN);
        dial(&cluster, &lac, call + 2, ANN);
        let others = client.session(&cluster, JOANN.0)["session_id"].clone();
        lac.with(move |caller| caller.hang_up(call + 1));
        call += 2;

        let mut texts = Vec::new();
        for line in trace.filter_map(|event| event.get("trace").cloned()) {
            assert!(line["session_id"] != others && !line.to_string().contains("port 10"), "{way}: {line}");
            texts.push(line["text"].as_str().unwrap().to_owned());
            if texts.last().is_some_and(|text| text.contains("IPCP")) {
                break;
            }
        }
        let at = |message| texts.iter().position(|text| text.contains(message));
        let steps = ["CDN", "ICRQ", "ICRP", "ICCN", "LCP", "PAP"].map(at);
        assert!(steps[0].is_some() && steps.is_sorted(), "{way}: {texts:#?}");
        cluster.until("Joann has left", || {
            client.get("/api/v1/sessions").json()["items"].as_array().is_some_and(|all| all.len() == 1)
        });
    }
}
