//! Tests that the audit log has a subscriber's user name, however a request has named the subscriber.

use super::{HttpClient, LacThread, configure, ids};
use crate::fixture::TestCluster;

#[test]
fn every_way_to_name_a_subscriber_is_logged_with_the_user_name() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "[[user]]\nname = 'ada@isp'\npassword = 'pw'\n");
    let (_node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "support"));
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "ada@isp");
    let session = HttpClient::with_token(&cluster, 1, "read").session(&cluster, "ada@isp");
    let (address, ids) = (session["address"].as_str().unwrap(), ids(&session));
    let logged = |source: &str| {
        let is_match = |line: &&str| line.contains(source) && line.contains("subscribers=\"ada@isp\"");
        cluster.log(1).lines().filter(is_match).count()
    };
    let found = cluster.run(1, &["why", address]);
    cluster.until(&format!("{found:?} is logged"), || logged("holdfast::api::audit") == 1);
    for request in [
        "GET /api/v1/why?who=0301".to_owned(),
        "GET /api/v1/sessions?find=da".to_owned(),
        "GET /api/v1/sessions?limit=1".to_owned(),
        "GET /api/v1/graph/csv?user=%5Cx%7B41%7Dda@ISP".to_owned(),
        "GET /api/v1/export?user=ADA@isp".to_owned(),
        format!("GET /api/v1/holder?address={address}&at_unix_s=1"),
        format!("GET /api/v1/sessions/{ids}"),
        format!("GET /line?who={address}"),
        format!("GET /search?q={ids}"),
        format!("GET /api/v1/trace?who={address}&seconds=1"),
        format!("DELETE /api/v1/sessions/{ids}"),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let source =
            format!("\"support\" client=127.0.0.1 request=\"{}\"", request.split('?').next().unwrap());
        let before = logged(&source);
        assert!(client.open(method, path, "").unwrap().status().as_u16() < 400, "{request}");
        cluster.until(&request, || logged(&source) > before);
    }
}
