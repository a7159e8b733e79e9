//! Tests long lists, the periods of the timeline, and wrong parameters.

use std::collections::BTreeSet;

use super::{HttpClient, HttpResponse, LacThread, configure};
use crate::fixture::{CALLS, TestCluster};

/// The targets of the links whose tag begins with `start`.
fn links(page: &HttpResponse, start: &str) -> Vec<String> {
    let targets = page.text.split(start).skip(1).filter_map(|rest| rest.split('"').next());
    targets.map(|target| target.replace("&amp;", "&")).collect()
}

#[test]
fn pages_of_a_search_and_of_a_lac_have_each_line_once() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "read"));
    let lac = LacThread::new(&cluster, 1, 1);
    (1..=CALLS).for_each(|call| lac.dial(call, &(256 + call).to_string()));
    cluster.until("all are online", || (1..=CALLS).all(|call| lac.is_up(call)));
    let of_lac = links(&client.get("/lac?name=lac-1"), "href=\"/lines").remove(0);
    for first in ["/search?q=030".to_owned(), format!("/lines{of_lac}")] {
        let (mut next, mut lines) = (Some(first.clone()), Vec::new());
        while let Some(page) = next.map(|url| client.get(&url)) {
            lines.extend(links(&page, "href=\"/line?"));
            next = links(&page, "rel=\"next\" href=\"").pop();
        }
        assert_eq!([lines.len(), BTreeSet::from_iter(&lines).len()], [usize::from(CALLS); 2], "{first}");
    }
}

#[test]
fn wrong_parameter_is_named_on_a_page_that_keeps_its_form() {
    let cluster = TestCluster::new();
    configure(&cluster, &[1], "");
    let (_node, client) = (cluster.start(1), HttpClient::with_token(&cluster, 1, "read"));
    let lac = LacThread::new(&cluster, 1, 1);
    lac.dial(1, "257");
    client.session(&cluster, "257");
    for (path, message, kept) in [
        ("/timeline?at=yesterday", "is not a time such as", "class=\"filter\""),
        ("/timeline?kind=weather", "weather", "class=\"filter\""),
        ("/timeline?last=soon", "soon", "class=\"filter\""),
        ("/line?who=257&last=soon", "soon", "257 has been online"),
        ("/line?who=257&line=0309", "came from the line", "257 has been online"),
        ("/line", "needs ?who=", "id=\"search\""),
        ("/lac", "needs ?name=", "id=\"search\""),
        ("/lines?lac=lac-1&skip=-1", "must be a number of rows", "1 line"),
    ] {
        let page = client.get(path);
        assert!(
            page.status == 400 && page.text.contains(message) && page.text.contains(kept),
            "{path}: {page:?}"
        );
    }

    let now = client.get("/timeline?last=1h");
    assert!(now.text.contains("<code>started"), "{now:?}");
    let earlier = client.get(&links(&now, "id=\"earlier\" href=\"")[0]);
    assert!(earlier.text.contains("No event is recorded") && !now.text.contains("id=\"later\""));
    let later = client.get(&links(&earlier, "id=\"later\" href=\"")[0]);
    assert!(later.status == 200 && !later.text.contains("No event is recorded"), "{later:?}");
}
