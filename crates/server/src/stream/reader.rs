//! The publisher's end of one stream.

use axum::body::Bytes;
use tokio::sync::mpsc;

use super::topic::Topic;
use crate::convert::visibility::Visibility;

/// A reader with this many events waiting for its socket is disconnected.
const BACKLOG_EVENTS_MAX: usize = 16;

pub(super) struct Reader {
    pub(super) visibility: Visibility,
    /// Each topic, and the last event sent for it.
    topics: Vec<(Topic, Bytes)>,
    events: mpsc::Sender<Bytes>,
    has_failed: bool,
}

impl Reader {
    pub(super) fn new(topics: Vec<Topic>, visibility: Visibility) -> (Self, mpsc::Receiver<Bytes>) {
        let (events, receiver) = mpsc::channel(BACKLOG_EVENTS_MAX);
        let topics = topics.into_iter().map(|it| (it, Bytes::new())).collect();
        let reader = Self {
            visibility,
            topics,
            events,
            has_failed: false,
        };
        (reader, receiver)
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().map(|(topic, _)| topic)
    }

    /// False once the client has left or missed an event. Dropping the reader ends the stream.
    pub(super) fn is_open(&self) -> bool {
        !self.has_failed && !self.events.is_closed()
    }

    pub(super) fn send(&mut self, event: &Bytes) {
        self.has_failed |= self.events.try_send(event.clone()).is_err();
    }

    /// Sends the event if the reader subscribes to the topic and it has changed.
    pub(super) fn offer(&mut self, topic: &Topic, event: &Bytes) {
        if let Some((_, last)) = self.topics.iter_mut().find(|(it, _)| it == topic)
            && last != event
        {
            last.clone_from(event);
            self.send(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_events_are_skipped_and_a_slow_reader_is_closed() {
        let (mut reader, mut events) = Reader::new(vec![Topic::Stats], Visibility::ALL);
        for number in 0..2 * BACKLOG_EVENTS_MAX {
            reader.offer(&Topic::Stats, &(number / 2).to_string().into());
        }
        assert_eq!(events.len(), BACKLOG_EVENTS_MAX);
        assert!(reader.is_open());
        reader.offer(&Topic::Stats, &"one too many".into());
        assert_eq!(events.try_recv().unwrap(), "0");
        assert!(!reader.is_open());
    }
}
