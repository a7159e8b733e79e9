//! Converts errors to HTTP responses, and wraps axum's extractors so that their errors have the same format.

use std::time::Duration;

use axum::extract::{self, FromRequest, FromRequestParts, Request};
use axum::http::Uri;
use axum::http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use holdfast_api::{ApiError, ErrorCode};
use serde::de::DeserializeOwned;

pub(crate) type Result<T> = std::result::Result<T, RequestFailure>;

/// Why a request has failed.
#[derive(Clone, Debug)]
pub(crate) struct RequestFailure {
    pub error: ApiError,
    retry_after: Option<Duration>,
}

impl RequestFailure {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError::new(code, message).into()
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::BadRequest, message)
    }

    /// Creates a 429 error. `what` names the limit that was reached.
    pub(crate) fn rate_limited(what: &str, wait: Duration) -> Self {
        let wait = Duration::from_secs(wait.as_secs() + 1);
        Self {
            retry_after: Some(wait),
            ..Self::new(ErrorCode::RateLimited, format!("{what}; try again in {} s", wait.as_secs()))
        }
    }

    /// Builds a response with this error's status and headers.
    pub(crate) fn with_body(&self, body: impl IntoResponse) -> Response {
        let status = match self.error.code {
            ErrorCode::BadRequest => StatusCode::BAD_REQUEST,
            ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
            ErrorCode::NotAllowed => StatusCode::FORBIDDEN,
            ErrorCode::NotFound => StatusCode::NOT_FOUND,
            ErrorCode::NotYet => StatusCode::CONFLICT,
            ErrorCode::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            ErrorCode::Configuration => StatusCode::UNPROCESSABLE_ENTITY,
            ErrorCode::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            ErrorCode::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            ErrorCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        };
        let mut response = (status, body).into_response();
        if let Some(wait) = self.retry_after {
            response.headers_mut().insert(RETRY_AFTER, wait.as_secs().into());
        }
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<ApiError> for RequestFailure {
    fn from(error: ApiError) -> Self {
        let retry_after = None;
        Self { error, retry_after }
    }
}

impl IntoResponse for RequestFailure {
    /// Builds a JSON response. The error is also stored in its extensions, so that the console can render a
    /// page instead.
    fn into_response(self) -> Response {
        let mut response = self.with_body(axum::Json(&self.error));
        response.extensions_mut().insert(self);
        response
    }
}

/// The parameters in the query string.
#[derive(Debug)]
pub(crate) struct Query<T>(pub T);

/// The parameters in the path.
#[derive(Debug)]
pub(crate) struct Path<T>(pub T);

/// A JSON body.
#[derive(Debug)]
pub(crate) struct Body<T>(pub T);

/// The fields of a form.
#[derive(Debug)]
pub(crate) struct Form<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = RequestFailure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let query = extract::Query::try_from_uri(&parts.uri).map_err(invalid)?;
        Ok(Self(query.0))
    }
}

/// Reads the parameters with these `names` into one type, and all others into another. Serde cannot flatten a query.
pub(crate) fn split_query<A: DeserializeOwned, B: DeserializeOwned>(
    uri: &Uri,
    names: &[&str],
) -> Result<(A, B)> {
    fn read<T: DeserializeOwned>(fields: &[&str]) -> Result<T> {
        let uri = format!("/?{}", fields.join("&")).parse().expect("it is a part of a URI");
        Ok(extract::Query::try_from_uri(&uri).map_err(invalid)?.0)
    }
    let is_named = |field: &&str| field.split('=').next().is_some_and(|name| names.contains(&name));
    let (named, others): (Vec<_>, Vec<_>) = uri.query().unwrap_or_default().split('&').partition(is_named);
    Ok((read(&named)?, read(&others)?))
}

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = RequestFailure;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self> {
        let path = extract::Path::from_request_parts(parts, state).await.map_err(invalid)?;
        Ok(Self(path.0))
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = RequestFailure;

    /// The content type is not checked, because `curl -d` does not label its body as JSON. CSRF protection
    /// needs no such check: another website cannot forge a request with a bearer token.
    async fn from_request(request: Request, state: &S) -> Result<Self> {
        let bytes = axum::body::Bytes::from_request(request, state).await.map_err(invalid)?;
        let json = axum::Json::from_bytes(if bytes.is_empty() { b"{}" } else { &bytes });
        Ok(Self(json.map_err(invalid)?.0))
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Form<T> {
    type Rejection = RequestFailure;

    async fn from_request(request: Request, state: &S) -> Result<Self> {
        Ok(Self(extract::Form::from_request(request, state).await.map_err(invalid)?.0))
    }
}

fn invalid(rejection: impl ToString) -> RequestFailure {
    RequestFailure::bad_request(format!("invalid request: {}", rejection.to_string()))
}
