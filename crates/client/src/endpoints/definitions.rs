//! Events, categories and settings.

use fermata_api::events::{Category, Event};
use fermata_api::extended::ExtendedEvent;
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::settings::{MemoryBudget, MemoryView, Settings};

use crate::error::ClientError;
use crate::transport::Client;

/// Definitions.
impl Client {
    /// Creates or replaces an event and returns it with its new revision. If `revision` is set, it
    /// must match the stored one, and the stored `inherit_rates` is kept.
    ///
    /// # Errors
    /// Codes include `invalid_request` and `revision_conflict`.
    pub async fn put_event(&self, id: &str, event: &Event) -> Result<Event, ClientError> {
        let target = routes::path(routes::EVENT, id);
        let stored = self.check_replace::<ExtendedEvent>(&target, event.revision);
        let mut replacement = stored.await?.unwrap_or_default();
        replacement.base = event.clone();
        let written: ExtendedEvent = self.put(target, &replacement).await?;
        Ok(written.into_base())
    }

    /// Like [`Client::put_event`], and also replaces `inherit_rates`.
    ///
    /// # Errors
    /// As [`Client::put_event`].
    pub async fn put_event_extended(
        &self,
        id: &str,
        event: &ExtendedEvent,
    ) -> Result<ExtendedEvent, ClientError> {
        let target = routes::path(routes::EVENT, id);
        self.check_replace::<ExtendedEvent>(&target, event.revision)
            .await?;
        self.put(target, event).await
    }

    /// Returns an event.
    ///
    /// # Errors
    /// Codes include `event_missing`.
    pub async fn event(&self, id: &str) -> Result<Event, ClientError> {
        self.get(routes::path(routes::EVENT, id)).await
    }

    /// Like [`Client::event`], with `inherit_rates`.
    ///
    /// # Errors
    /// As [`Client::event`].
    pub async fn event_extended(&self, id: &str) -> Result<ExtendedEvent, ClientError> {
        self.get(routes::path(routes::EVENT, id)).await
    }

    /// Returns a page of events, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn events(&self, query: &PageQuery) -> Result<Page<Event>, ClientError> {
        self.page(routes::EVENTS, query).await
    }

    /// Like [`Client::events`], with `inherit_rates`.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn events_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedEvent>, ClientError> {
        self.page(routes::EVENTS, query).await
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
    /// Codes include `invalid_request`, and `membership_conflict` on format 1.
    pub async fn set_memory_budget(&self, bytes: u64) -> Result<MemoryView, ClientError> {
        self.put(routes::MEMORY.to_owned(), &MemoryBudget::new(bytes))
            .await
    }
}
