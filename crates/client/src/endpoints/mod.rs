//! Typed methods for the API's endpoints. All follow the leader and observe the client's deadline.

pub(crate) mod attempts;
pub(crate) mod batch;
mod children;
mod cluster;
pub(crate) mod credits;
mod definitions;
mod incidents;
pub(crate) mod jobs;
mod keys;
pub(crate) mod long_poll;
mod named_quotas;
mod output;
mod pauses;
mod pools;
mod quota_controls;
pub(crate) mod quota_use;
pub(crate) mod quotas;
mod repeats;
mod replace;
pub(crate) mod report;
mod servers;
pub(crate) mod submit;
mod upgrade;
mod usage;

use std::fmt::Display;

use fermata_api::jobs::LaunchQuery;
use fermata_api::query::Page;
use fermata_api::routes;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

impl Client {
    async fn get<T: DeserializeOwned>(&self, target: String) -> Result<T, ClientError> {
        self.send(&ApiRequest::new(Method::GET, target))
            .await?
            .value()
    }

    async fn page<Q: Serialize, T: DeserializeOwned>(
        &self,
        route: &str,
        query: &Q,
    ) -> Result<Page<T>, ClientError> {
        self.get(format!("{route}{}", query_string(query)?)).await
    }

    pub(crate) async fn put<B: Serialize, T: DeserializeOwned>(
        &self,
        target: String,
        body: &B,
    ) -> Result<T, ClientError> {
        let call = ApiRequest::new(Method::PUT, target).json(body)?;
        self.send(&call).await?.value()
    }

    async fn post<B: Serialize, T: DeserializeOwned>(
        &self,
        target: String,
        body: &B,
    ) -> Result<T, ClientError> {
        let call = ApiRequest::new(Method::POST, target).json(body)?;
        self.send(&call).await?.value()
    }

    /// Like `post`, for a route that `POST /v1/batch` allows.
    async fn post_combinable<B: Serialize, T: DeserializeOwned>(
        &self,
        target: String,
        body: &B,
    ) -> Result<T, ClientError> {
        let call = ApiRequest::new(Method::POST, target).json(body)?;
        self.send(&call.combinable()).await?.value()
    }

    /// Sends a submission or a batch as a dry run.
    async fn predict<B: Serialize, T: DeserializeOwned>(&self, body: &B) -> Result<T, ClientError> {
        let query = LaunchQuery {
            dry_run: Some(true),
            ..LaunchQuery::default()
        };
        let target = format!("{}{}", routes::JOBS, query_string(&query)?);
        let call = ApiRequest::new(Method::POST, target).read_only();
        self.send(&call.json(body)?).await?.value()
    }

    async fn delete(&self, target: String) -> Result<(), ClientError> {
        self.send(&ApiRequest::new(Method::DELETE, target))
            .await?
            .accepted()
    }
}

/// Encodes a flat struct as a query string, which is empty if no field is set.
fn query_string<T: Serialize>(query: &T) -> Result<String, ClientError> {
    let fields = serde_json::to_value(query)
        .map_err(|error| ClientError::InvalidRequest(error.to_string()))?;
    let mut text = String::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        let value: &dyn Display = match value {
            Value::Null => continue,
            Value::String(value) => value,
            value => value,
        };
        text.push(if text.is_empty() { '?' } else { '&' });
        text.push_str(name);
        text.push('=');
        text.push_str(&routes::encode(&value.to_string()));
    }
    Ok(text)
}
