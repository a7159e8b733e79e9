//! Turns the commands that a text names into links, because the console's users have no shell.

use maud::{Html, html};

/// Each command that has a page: how a text names it, the words for the link, and its target.
const PAGES: [(&str, &str, &str); 7] = [
    ("\"holdfast status\"", "the overview", "/"),
    ("\"holdfast status --counters\"", "the overview", "/"),
    ("\"holdfast problems\"", "the overview", "/"),
    ("\"holdfast cluster status\"", "the list of nodes", "/#nodes"),
    ("\"holdfast lacs\"", "the list of LACs", "/lacs"),
    ("\"holdfast sessions\"", "the sessions", "#sessions"),
    ("\"holdfast trace\"", "a trace", "#trace-heading"),
];

/// `subject` is the URL of the page of the line or LAC that the text is about, or empty on that page.
pub(super) fn linked(text: &str, subject: &str) -> Html {
    let (mut rest, mut parts) = (text, Vec::new());
    while let Some((at, page)) = PAGES.iter().filter_map(|page| Some((rest.find(page.0)?, page))).min() {
        let (command, words, target) = *page;
        let begins_sentence = (at == 0 && parts.is_empty()) || rest[..at].ends_with(". ");
        let words = if begins_sentence { words[..1].to_uppercase() + &words[1..] } else { words.to_owned() };
        parts.push(
            html! { (rest[..at]) a href={ @if target.starts_with('#') { (subject) } (target) } { (words) } },
        );
        rest = &rest[at + command.len()..];
    }
    html! { @for part in parts { (part) } (rest) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_become_links_and_the_rest_stays_text() {
        assert_eq!(
            linked("<b>. \"holdfast lacs\" helps; run \"holdfast trace\".", "/lac?name=a").into_string(),
            "&lt;b&gt;. <a href=\"/lacs\">The list of LACs</a> helps; run <a href=\"/lac?name=a#trace-heading\">a trace</a>."
        );
    }
}
