//! The released methods for events, pools and windows.

use fermata_api::events::Event;
use fermata_api::extended::{ExtendedEvent, ExtendedPool, ExtendedWindow};
use fermata_api::pools::{PoolView, WindowView};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;

use super::{released, released_page};
use crate::error::ClientError;
use crate::transport::Client;

/// Deprecated methods for events, pools and windows.
impl Client {
    /// Creates or replaces an event. If `revision` is set, the stored `inherit_rates` is kept.
    #[deprecated(since = "0.3.0", note = "use `save_event`")]
    pub async fn put_event(&self, id: &str, event: &Event) -> Result<Event, ClientError> {
        let target = routes::path(routes::EVENT, id);
        let stored = self.check_replace::<ExtendedEvent>(&target, event.revision);
        let mut replacement = stored.await?.unwrap_or_default();
        replacement.base = event.clone();
        let written: ExtendedEvent = self.put(target, &replacement).await?;
        Ok(written.into_base())
    }

    /// Like [`Client::put_event`], and also replaces `inherit_rates`.
    #[deprecated(since = "0.3.0", note = "use `save_event`")]
    pub async fn put_event_extended(
        &self,
        id: &str,
        event: &ExtendedEvent,
    ) -> Result<ExtendedEvent, ClientError> {
        // The check uses the released type, since the write would erase any field that it lacks.
        let target = routes::path(routes::EVENT, id);
        self.check_replace::<ExtendedEvent>(&target, event.revision)
            .await?;
        self.put(target, event).await
    }

    /// Returns an event.
    #[deprecated(since = "0.3.0", note = "use `get_event`")]
    pub async fn event(&self, id: &str) -> Result<Event, ClientError> {
        released(self.get_event(id).await)
    }

    /// Like [`Client::event`], with `inherit_rates`.
    #[deprecated(since = "0.3.0", note = "use `get_event`")]
    pub async fn event_extended(&self, id: &str) -> Result<ExtendedEvent, ClientError> {
        released(self.get_event(id).await)
    }

    /// Returns a page of events.
    #[deprecated(since = "0.3.0", note = "use `list_events`")]
    pub async fn events(&self, query: &PageQuery) -> Result<Page<Event>, ClientError> {
        released_page(self.list_events(query).await)
    }

    /// Like [`Client::events`], with `inherit_rates`.
    #[deprecated(since = "0.3.0", note = "use `list_events`")]
    pub async fn events_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedEvent>, ClientError> {
        released_page(self.list_events(query).await)
    }

    /// Returns a pool.
    #[deprecated(since = "0.3.0", note = "use `get_pool`")]
    pub async fn pool(&self, id: &str) -> Result<PoolView, ClientError> {
        released(self.get_pool(id).await)
    }

    /// Like [`Client::pool`], with the backoff and the number of tenants.
    #[deprecated(since = "0.3.0", note = "use `get_pool`")]
    pub async fn pool_extended(&self, id: &str) -> Result<ExtendedPool, ClientError> {
        released(self.get_pool(id).await)
    }

    /// Returns a page of pools.
    #[deprecated(since = "0.3.0", note = "use `list_pools`")]
    pub async fn pools(&self, query: &PageQuery) -> Result<Page<PoolView>, ClientError> {
        released_page(self.list_pools(query).await)
    }

    /// Like [`Client::pools`], with the backoff and the number of tenants.
    #[deprecated(since = "0.3.0", note = "use `list_pools`")]
    pub async fn pools_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedPool>, ClientError> {
        released_page(self.list_pools(query).await)
    }

    /// Returns a window.
    #[deprecated(since = "0.3.0", note = "use `get_window`")]
    pub async fn window(&self, id: &str) -> Result<WindowView, ClientError> {
        released(self.get_window(id).await)
    }

    /// Like [`Client::window`], with the backoff.
    #[deprecated(since = "0.3.0", note = "use `get_window`")]
    pub async fn window_extended(&self, id: &str) -> Result<ExtendedWindow, ClientError> {
        released(self.get_window(id).await)
    }

    /// Returns a page of windows.
    #[deprecated(since = "0.3.0", note = "use `list_windows`")]
    pub async fn windows(&self, query: &PageQuery) -> Result<Page<WindowView>, ClientError> {
        released_page(self.list_windows(query).await)
    }

    /// Like [`Client::windows`], with the backoff.
    #[deprecated(since = "0.3.0", note = "use `list_windows`")]
    pub async fn windows_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedWindow>, ClientError> {
        released_page(self.list_windows(query).await)
    }
}
