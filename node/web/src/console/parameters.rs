//! Reads the parameters of a page's URL, and says what is wrong with them.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use maud::{Html, html};

use super::url;
use crate::access_control;
use crate::error::{RequestFailure, Result};

/// The parameters in a page's URL. An empty one counts as absent, because forms send those.
#[derive(Debug)]
pub(crate) struct Parameters(Vec<(String, String)>);

impl<S: Send + Sync> FromRequestParts<S> for Parameters {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> std::result::Result<Self, !> {
        Ok(Self(access_control::fields(parts.uri.query().unwrap_or_default().as_bytes())))
    }
}

impl Parameters {
    /// The last value of a parameter, or an empty text.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.iter().rfind(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    /// `meaning` describes the value.
    pub(super) fn required(&self, name: &str, meaning: &str) -> Result<&str> {
        let missing =
            || RequestFailure::bad_request(format!("this page needs ?{name}= with {meaning} in its URL"));
        Some(self.text(name)).filter(|value| !value.is_empty()).ok_or_else(missing)
    }

    /// The number of rows on the preceding pages.
    pub(super) fn skip(&self) -> Result<usize> {
        match self.text("skip") {
            "" => Ok(0),
            text => text.parse::<u32>().map(|rows| rows as usize).map_err(|_| {
                RequestFailure::bad_request(format!("skip must be a number of rows, and \"{text}\" is none"))
            }),
        }
    }
}

/// One page of a long list.
#[derive(Clone, Copy, Debug)]
pub(super) struct Paging {
    pub skip: usize,
    pub size: usize,
    pub total: usize,
}

impl Paging {
    pub(super) fn rows(self) -> std::ops::Range<usize> {
        self.skip.min(self.total)..self.total.min(self.skip + self.size)
    }

    /// Says which rows are shown, and links to the pages before and after.
    pub(super) fn links(self, path: &str, parameters: &[(&str, &str)]) -> Html {
        let (rows, to) =
            (self.rows(), |skip: usize| url(path, &[parameters, &[("skip", &skip.to_string())]].concat()));
        html! {
            @if rows.len() < self.total {
                nav.legend aria-label="Pages" {
                    @if !rows.is_empty() { span { (rows.start + 1) " to " (rows.end) } }
                    span.downloads {
                        @if rows.start > 0 { a rel="prev" href=(to(rows.start.saturating_sub(self.size))) { "Previous" } }
                        @if rows.end < self.total { a rel="next" href=(to(rows.end)) { "Next" } }
                    }
                }
            }
        }
    }
}
