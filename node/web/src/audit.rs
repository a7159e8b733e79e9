//! The audit log of the console and the HTTP API. `[log] level` does not apply to this module.

mod recent_lines;

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use holdfast_api::ShowsSubscribers;
use holdfast_config::Config;
use holdfast_telemetry::names::{self, printable};

use super::access_control::{self, CSRF_FIELD};
use super::reverse_proxy::Scheme;
use super::server::Connection;
pub(crate) use recent_lines::RecentLines;

const LOG_TARGET: &str = "holdfast::web::audit";
/// The console's script sends it when it updates a page.
const UPDATE_HEADER: &str = "x-holdfast-update";

/// The audit record of one request. It is never truncated, because padding could otherwise hide which
/// subscriber it concerns. Handlers read it from the request's extensions.
#[derive(Clone, Debug)]
pub(crate) struct AuditRecord {
    pub operator: String,
    pub client: IpAddr,
    pub scheme: Scheme,
    /// The method and the path.
    pub request: String,
    /// The query, and the form or the JSON body, decoded so that the log can be searched for a name.
    pub parameters: String,
    /// Set if the request is for a page of the console.
    pub page_lines: Option<Arc<RecentLines>>,
    pub is_update: bool,
}

impl AuditRecord {
    pub(crate) fn of(operator: &str, parts: &Parts, body: &[u8]) -> Self {
        let json = serde_json::from_slice::<serde_json::Value>(body).ok();
        let mut fields = access_control::fields(parts.uri.query().unwrap_or_default().as_bytes());
        fields.extend(access_control::fields(if json.is_none() { body } else { &[] }));
        fields.retain(|(name, _)| name != CSRF_FIELD);
        let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
        let Connection { client, scheme, .. } = access_control::connection(parts);
        Self {
            operator: operator.to_owned(),
            client,
            scheme,
            request: format!("{} {}", parts.method, parts.uri.path()),
            parameters: Vec::from_iter(fields.chain(json.map(|json| json.to_string()))).join(" "),
            page_lines: None,
            is_update: parts.headers.contains_key(UPDATE_HEADER),
        }
    }

    pub(crate) fn accepted(&self) {
        let [operator, request, parameters] = self.texts();
        if !self.is_due("") {
            return;
        }
        tracing::info!(target: LOG_TARGET, operator, client = %self.client, request, parameters, scheme = self.scheme.name(), "an operator sent a request over HTTP");
    }

    pub(crate) fn refused(&self, reason: &str) {
        let ([operator, request, parameters], reason) = (self.texts(), printable(reason));
        tracing::warn!(target: LOG_TARGET, operator, client = %self.client, request, parameters, reason, scheme = self.scheme.name(), "an operator was refused a request");
    }

    /// Logs the user names in an answer, because the request may have had only an address, a number or an ID.
    pub(crate) fn accessed(&self, answer: &(impl ShowsSubscribers + ?Sized)) {
        let [operator, request, _] = self.texts();
        for subscribers in answer.audit_lines().into_iter().filter(|line| self.is_due(line)) {
            tracing::info!(target: LOG_TARGET, operator, client = %self.client, request, subscribers, "an operator accessed subscribers");
        }
    }

    /// Logs a user name from a request in one spelling: unescaped, in lower case and with its realm.
    pub(crate) fn accessed_user(&self, config: &Config, user: &str) {
        let name = names::folded(&names::bytes(user));
        let full = names::with_realm(&name, config.login.default_realm.as_deref());
        self.accessed(&names::text(&full.unwrap_or(name)));
    }

    fn is_due(&self, subscribers: &str) -> bool {
        self.page_lines.as_ref().is_none_or(|recent| {
            let line = format!("{:?}", (self.texts(), self.client, subscribers));
            recent.is_due(holdfast_io::clock::since_boot(), &line, self.is_update)
        })
    }

    fn texts(&self) -> [String; 3] {
        [self.operator.as_str(), &self.request, &self.parameters].map(printable)
    }
}

pub(crate) fn logged_in(operator: &str, Connection { client, scheme, .. }: &Connection) {
    tracing::info!(target: LOG_TARGET, operator = printable(operator), %client, scheme = scheme.name(), "an operator logged in to the console");
}
