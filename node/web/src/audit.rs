//! The audit log of the console and the HTTP API. `[log] level` does not apply to this module.

use std::net::IpAddr;

use axum::http::request::Parts;
use holdfast_telemetry::names::printable;

use super::access_control::{self, AuthenticatedAccount, CSRF_FIELD};

const LOG_TARGET: &str = "holdfast::web::audit";

/// The audit record of one request. It is never truncated, because padding could otherwise hide which
/// subscriber it concerns.
#[derive(Debug)]
pub struct AuditRecord<'a> {
    pub operator: &'a str,
    pub client: IpAddr,
    /// The method and the path.
    pub request: String,
    /// The query, and the form or the JSON body, decoded so that the log can be searched for a name.
    pub parameters: String,
}

impl<'a> AuditRecord<'a> {
    pub fn of(caller: &'a AuthenticatedAccount, parts: &Parts, body: &[u8]) -> Self {
        let json = serde_json::from_slice::<serde_json::Value>(body).ok();
        let mut fields = access_control::fields(parts.uri.query().unwrap_or_default().as_bytes());
        fields.extend(access_control::fields(if json.is_none() { body } else { &[] }));
        fields.retain(|(name, _)| name != CSRF_FIELD);
        let fields = fields.iter().map(|(name, value)| format!("{name}={value}"));
        Self {
            operator: &caller.account.name,
            client: access_control::connection(parts).client,
            request: format!("{} {}", parts.method, parts.uri.path()),
            parameters: Vec::from_iter(fields.chain(json.map(|json| json.to_string()))).join(" "),
        }
    }

    pub fn accepted(&self) {
        let [operator, request, parameters] = self.texts();
        tracing::info!(target: LOG_TARGET, operator, client = %self.client, request, parameters, "an operator sent a request over HTTP");
    }

    pub fn refused(&self, reason: &str) {
        let ([operator, request, parameters], reason) = (self.texts(), printable(reason));
        tracing::warn!(target: LOG_TARGET, operator, client = %self.client, request, parameters, reason, "an operator was refused a request");
    }

    fn texts(&self) -> [String; 3] {
        [self.operator, &self.request, &self.parameters].map(printable)
    }
}

pub fn logged_in(operator: &str, client: IpAddr) {
    tracing::info!(target: LOG_TARGET, operator = printable(operator), %client, "an operator logged in to the console");
}
