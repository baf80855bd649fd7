//! Handles one S3 request from its first check to its response.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, Uri, header};
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;

use super::address::Address;
use super::auth::{Logins, SignedRequest, mismatch};
use super::body::Payload;
use super::call::Call;
use super::error::{Code, Error, Result};
use super::operations::Operation;
use super::report::{count, error_response};
use super::{anonymous, cors, dispatch, form, guard, keep_alive, multipart, object};
use crate::exchange::Exchange;
use crate::state::Gateway;

/// A copy through the gateway waits for upload memory while it holds download memory. To keep copies from blocking each
/// other, the number of concurrent copies is limited to one user's share of the memory budget divided by this value.
const BUDGET_BYTES_PER_COPY: u64 = 16 << 20;

pub(crate) struct Service {
    /// The base domains of virtual hosts.
    domains: Vec<String>,
    logins: Logins,
    copies: Arc<Semaphore>,
}

impl Service {
    pub(crate) fn router(gateway: &Gateway) -> axum::Router {
        let url = gateway.s3_url.as_ref().and_then(|url| url.parse::<Uri>().ok()).unwrap_or_default();
        let domains = gateway.config.s3.domains.iter().map(String::as_str).chain(url.host()).chain(["localhost"]);
        let service = Arc::new(Self {
            domains: domains.map(str::to_ascii_lowercase).collect(),
            logins: Logins::default(),
            copies: Semaphore::new((gateway.memory.share_bytes() / BUDGET_BYTES_PER_COPY).max(1) as usize).into(),
        });
        axum::Router::new().fallback_service(tower::service_fn(move |request| {
            let service = Arc::clone(&service);
            Box::pin(async move { Ok::<_, Infallible>(service.respond(request).await) })
        }))
    }

    async fn respond(&self, request: Request) -> Response {
        let (request, body) = request.into_parts();
        let exchange = Exchange::from_extensions(&request.extensions);
        let is_empty = body.is_end_stream();
        let address = Address::parse(&request, &self.domains);
        let operation =
            address.as_ref().map_err(Error::clone).and_then(|address| Operation::from_request(&request, address));
        let address = address.unwrap_or_default();
        let is_anonymous = request.method != Method::OPTIONS && anonymous::is_anonymous(&request, &address);
        let name = match &operation {
            _ if request.method == Method::OPTIONS => "Preflight",
            Ok(operation) => operation.name(),
            Err(_) => "unknown",
        };
        exchange.notes.set_s3_request(name, &address.bucket, &address.key);
        let outcome = if request.method == Method::OPTIONS {
            cors::preflight(&exchange, &request, &address.bucket).await
        } else {
            let outcome = async {
                match is_anonymous {
                    true => anonymous::respond(&exchange, &request, address.clone(), operation).await,
                    false => self.run(&exchange, &request, address.clone(), operation?, body).await,
                }
            };
            let outcome = exchange.gateway.connectivity.limit_upload(&request.method, Box::pin(outcome)).await;
            outcome.unwrap_or_else(|problem| Err(problem.into()))
        };
        let mut response = outcome.unwrap_or_else(|error| error_response(&exchange, name, address.explain(error)));
        if is_anonymous {
            crate::anonymous::limit_keep_alive(&exchange, response.headers_mut());
        }
        // A request that is refused at a limit must not cause a call to the supernodes.
        let is_shed = is_anonymous && response.status().is_server_error();
        if request.method != Method::OPTIONS && !is_shed {
            cors::add_headers(&exchange, &request, &address.bucket, response.headers_mut()).await;
        }
        let (id, status) = (exchange.id(), response.status());
        // If botocore expects `100 Continue` and does not get it, it misreads the next response on that connection.
        if request.headers.contains_key(header::EXPECT) && (is_empty || !status.is_success()) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if response.extensions().get::<keep_alive::Unfinished>().is_none() {
            count(&exchange, name, status);
        }
        ([("x-amz-request-id", id.as_str()), ("x-content-type-options", "nosniff")], response).into_response()
    }

    async fn run(
        &self,
        exchange: &Exchange,
        request: &Parts,
        address: Address,
        operation: Operation,
        body: Body,
    ) -> Result<Response> {
        if operation == Operation::PostObject {
            return Box::pin(form::upload(exchange, &self.logins, request, address, body)).await;
        }
        let signed = SignedRequest::parse(request, &address, exchange.gateway.seams.clock.wall())?;
        let login = self.logins.authenticate(exchange, &signed.signature).await;
        let (caller, signing_key) = login.map_err(|error| mismatch::explain(error, request, &address))?;
        let (payload, headers) = (Payload::new(&signed, signing_key, body)?, signed.headers);
        let call = Call { caller, address, headers, early_headers: Default::default() };
        let outcome = async {
            guard::check(&call, operation).await?;
            match operation {
                Operation::PutObject => object::put(&call, payload).await,
                Operation::GetObject => object::get(&call, true).await,
                Operation::HeadObject => object::get(&call, false).await,
                Operation::GetObjectAttributes => object::attributes::get(&call).await,
                Operation::CopyObject | Operation::UploadPartCopy => self.copy(&call, operation).await,
                Operation::UploadPart => multipart::upload_part(&call, payload).await,
                _ => dispatch::run(&call, operation, &request.method, payload).await,
            }
        };
        match Box::pin(outcome).await {
            // Log in again. A password change revokes the user's cached token, but the access key stays valid.
            Err(error) if error.code == Code::InvalidAccessKeyId => {
                self.logins.forget(exchange, &signed.signature);
                self.logins.authenticate(exchange, &signed.signature).await?;
                Err(Error::new(Code::ServiceUnavailable, "the gateway has renewed its login; repeat the request"))
            }
            Err(error) if error.condition == Some("If-None-Match") => {
                Err(Box::pin(object::lost::explain_existence(&call, error)).await)
            }
            outcome => outcome,
        }
    }

    async fn copy(&self, call: &Call, operation: Operation) -> Result<Response> {
        let copies = Arc::clone(&self.copies);
        keep_alive::run(call, operation, |call| match operation {
            Operation::UploadPartCopy => Box::pin(async move { multipart::copy_part(&call, &copies).await }),
            _ => Box::pin(async move { object::copy(&call, &copies).await }),
        })
        .await
    }
}
