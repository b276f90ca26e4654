//! Events, categories and settings.

use std::collections::BTreeMap;

use fermata_api::events::{Category, EventDefinition, EventResults, EventsQuery};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::settings::{MemoryBudget, MemoryView, Retention, Settings};
use http::Method;
use serde_json::value::RawValue;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Definitions.
impl Client {
    /// Creates or replaces an event and returns it with its new revision. If `revision` is set, it
    /// must match the stored one.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn save_event(
        &self,
        id: &str,
        event: &EventDefinition,
    ) -> Result<EventDefinition, ClientError> {
        let target = routes::path(routes::EVENT, id);
        self.check_replace::<EventDefinition>(&target, event.revision)
            .await?;
        self.put(target, event).await
    }

    /// Like [`Client::save_event`], but ignores `enabled`: a stored event keeps its value, and a new
    /// one is enabled.
    ///
    /// # Errors
    /// As [`Client::save_event`].
    pub async fn save_event_keeping_enabled(
        &self,
        id: &str,
        event: &EventDefinition,
    ) -> Result<EventDefinition, ClientError> {
        // Raw values keep the parameters as they were written.
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::to_string(event)
            .and_then(|json| serde_json::from_str(&json))
            .map_err(|error| ClientError::InvalidRequest(error.to_string()))?;
        fields.remove("enabled");
        let target = routes::path(routes::EVENT, id);
        self.check_replace::<EventDefinition>(&target, event.revision)
            .await?;
        self.put(target, &fields).await
    }

    /// Lets workers without an event filter run the event's jobs again, until a worker that names it
    /// starts (S218). Needs the admin role.
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn release_event(&self, id: &str) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::POST, routes::path(routes::EVENT_RELEASE, id));
        self.send(&call).await?.accepted()
    }

    /// Returns an event.
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn get_event(&self, id: &str) -> Result<EventDefinition, ClientError> {
        self.get(routes::path(routes::EVENT, id)).await
    }

    /// Returns a page of events, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_events(
        &self,
        query: &PageQuery,
    ) -> Result<Page<EventDefinition>, ClientError> {
        self.page(routes::EVENTS, query).await
    }

    /// Like [`Client::get_event`], with its running jobs, pause and last results.
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn get_event_with_status(&self, id: &str) -> Result<EventDefinition, ClientError> {
        let route = routes::path(routes::EVENT, id);
        self.get(format!("{route}?status=true&condition=true"))
            .await
    }

    /// Like [`Client::list_events`], with the fields of [`Client::get_event_with_status`].
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_events_with_status(
        &self,
        query: &PageQuery,
    ) -> Result<Page<EventDefinition>, ClientError> {
        let mut with_status = EventsQuery::from(query.clone());
        (with_status.status, with_status.condition) = (Some(true), Some(true));
        self.page(routes::EVENTS, &with_status).await
    }

    /// Returns the last 20 results of an event's jobs, and its last success (S185).
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn event_results(&self, id: &str) -> Result<EventResults, ClientError> {
        self.get(routes::path(routes::EVENT_RESULTS, id)).await
    }

    /// Deletes the event.
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn delete_event(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::EVENT, id)).await
    }

    /// Creates or replaces a category.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn put_category(
        &self,
        id: &str,
        category: &Category,
    ) -> Result<Category, ClientError> {
        let target = routes::path(routes::CATEGORY, id);
        self.check_replace::<Category>(&target, category.revision)
            .await?;
        self.put(target, category).await
    }

    /// Returns a category.
    ///
    /// # Errors
    /// Codes include `unknown_category`.
    pub async fn category(&self, id: &str) -> Result<Category, ClientError> {
        self.get(routes::path(routes::CATEGORY, id)).await
    }

    /// Returns a page of categories, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn categories(&self, query: &PageQuery) -> Result<Page<Category>, ClientError> {
        self.page(routes::CATEGORIES, query).await
    }

    /// Deletes the category.
    ///
    /// # Errors
    /// Codes include `unknown_category`, and `in_use` while an event is in it.
    pub async fn delete_category(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::CATEGORY, id)).await
    }

    /// Returns the cluster's settings.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn settings(&self) -> Result<Settings, ClientError> {
        self.get(routes::SETTINGS.to_owned()).await
    }

    /// Replaces the cluster's settings.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn put_settings(&self, settings: &Settings) -> Result<Settings, ClientError> {
        self.check_replace::<Settings>(routes::SETTINGS, settings.revision)
            .await?;
        self.put(routes::SETTINGS.to_owned(), settings).await
    }

    /// Returns how long failed jobs are kept.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn retention(&self) -> Result<Retention, ClientError> {
        self.get(routes::RETENTION.to_owned()).await
    }

    /// Sets how long failed jobs are kept. Lowering it may evict some.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn put_retention(&self, retention: &Retention) -> Result<Retention, ClientError> {
        self.put(routes::RETENTION.to_owned(), retention).await
    }

    /// Returns the memory budget and its use.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn memory(&self) -> Result<MemoryView, ClientError> {
        self.get(routes::MEMORY.to_owned()).await
    }

    /// Sets the memory budget. Lowering it may evict finished jobs.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn set_memory_budget(&self, bytes: u64) -> Result<MemoryView, ClientError> {
        self.put(routes::MEMORY.to_owned(), &MemoryBudget::new(bytes))
            .await
    }
}
