use holdfast_api::TableFailure;
use holdfast_api::support::disconnect_reasons;
use holdfast_cluster::panics;
use holdfast_telemetry::redaction::PersonalData::{Included, Withheld};
use serde_json::json;

use super::*;

fn status(report: &Value, personal: PersonalData) -> String {
    Redactor::new(personal).file("node-1/status.json", SupportFile::Report(report.clone()))
}

#[test]
fn every_problem_is_classified_once() {
    let mut listed = Vec::from_iter(rules::PROBLEMS.iter().flat_map(|row| row.2.split(' ')));
    let mut codes = Vec::from_iter(ConditionCode::ALL.iter().map(|(code, _)| *code));
    listed.sort_unstable();
    codes.sort_unstable();
    assert_eq!(listed, codes);
}

#[test]
fn text_that_can_quote_a_secret_is_never_shown() {
    let failure = TableFailure::from(panics::catch::<()>(|| panic!("key: planted")).unwrap_err());
    let rejected = disconnect_reasons::cause(Why::RadiusRefused, b"wrong password planted");
    let report = json!({
        "later_field": [{"name": "planted"}],
        "table": {"failure": failure},
        "warnings": ["planted"],
        "radius_attributes": [{"attribute": "Cisco-AVPair planted", "reason": "planted"}],
        "conditions": [
            {"code": "later_code", "text": "planted"},
            ConditionCode::LoginsRejected.with(rejected),
            ConditionCode::TableFailed.with(&failure.cause),
        ],
    });
    let shown = status(&report, Included);
    assert!(!shown.contains("planted"), "{shown}");
    assert!(
        shown.contains(describe_reason(Why::RadiusRefused).cause) && shown.contains("(panic)"),
        "{shown}"
    );
}

#[test]
fn personal_data_in_warnings_and_labels_is_shown_only_on_request() {
    let report = json!({
        "counters": [{"labels": {"name": "policy-of-ada"}}],
        "conditions": [
            ConditionCode::Ipsec.with("the IPsec SA with 192.0.2.1:4500 is not used"),
            ConditionCode::LacLoss.about("laptop@192.0.2.2", "laptop loses packets"),
            ConditionCode::UnknownNames.with("filter-of-bob"),
        ],
    });
    for value in ["of-ada", "192.0.2.1", "laptop", "192.0.2.2", "of-bob"] {
        assert!(status(&report, Included).contains(value), "{value}");
        assert!(!status(&report, Withheld).contains(value), "{value}");
    }
}

#[test]
fn label_with_quotes_is_replaced_as_a_whole_by_its_alias() {
    let line = r#"up{site="a\",pool=\"b\\",pool="p=",later="c",name="a\",pool=\"b\\"} 1"#;
    let shown = r#"up{site="<alias-1>",pool="p=",later="<withheld>",name="<alias-1>"} 1"#;
    assert_eq!(Redactor::new(Withheld).metric(line), shown);
}
