//! Tests that the console and the metrics show an upgrade that is not finalized yet (it can still be rolled
//! back), and the API route that finalizes it.

use super::timeline::until_once;
use super::{HttpClient, configure};
use crate::fixture::TestCluster;
use crate::members::finalize::run_previous_release;

#[test]
fn console_and_metrics_show_a_pending_finalization_until_it_is_done() {
    let cluster = TestCluster::new();
    let address = format!("{}:9701", cluster.address(1));
    configure(&cluster, &[1], &format!("[http]\nlisten = ['{address}']\n"));
    run_previous_release(&cluster);
    let _daemon = cluster.start(1);
    let browser = HttpClient::anonymous(&cluster, 1).logged_in("read");
    let prometheus = HttpClient { origin: format!("http://{address}"), headers: Vec::new() };
    let are_set = || {
        let metrics = prometheus.get("/metrics").text;
        ["pending", "deadline_timestamp_seconds", "waiting{feature=\"ride-through\"}"].map(|name| {
            let (_, value) = metrics.split_once(&format!("\nholdfast_finalization_{name} ")).expect(name);
            !value.starts_with('0')
        })
    };
    let is_shown = || browser.get("/").text.contains("Automatic finalization at");
    cluster.until("it is shown", || is_shown() && are_set() == [true, true, false]);
    until_once(&cluster, 1, ("upgrade", "not_finalized", 1));
    let operator = HttpClient::with_token(&cluster, 1, "operate");
    cluster.until("it is finalized", || operator.send("POST", "/api/v1/cluster/finalize", "").status == 200);
    cluster.until("nothing is pending", || !is_shown() && are_set() == [false; 3]);
    until_once(&cluster, 1, ("upgrade", "finalized", 0));
    cluster.until("the timeline is stored", || cluster.path("1/timeline/process").exists());
    cluster.until("the audit log has it", || cluster.log(1).contains("POST /api/v1/cluster/finalize"));
}
