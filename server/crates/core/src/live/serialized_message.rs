//! A live message with its cached JSON. It is serialized at most once, on first use, because serialization dominates
//! the cost with many tabs and clusters.

use quorate_domain::clusters::delta;
use quorate_domain::live::LiveMessage;
use std::sync::{Arc, OnceLock, Weak};

pub struct SerializedMessage {
    message: LiveMessage,
    text: OnceLock<(String, String)>,
    /// The earlier message that a delta was computed from, and the delta.
    delta: OnceLock<(Weak<SerializedMessage>, Option<String>)>,
}

impl SerializedMessage {
    pub fn new(message: LiveMessage) -> Arc<Self> {
        Arc::new(Self { message, text: OnceLock::new(), delta: OnceLock::new() })
    }

    pub fn message(&self) -> &LiveMessage {
        &self.message
    }

    /// Returns the message's type name and its JSON. Serializes on the first call.
    pub fn text(&self) -> (&str, &str) {
        let (name, text) = self.text.get_or_init(|| {
            let value = serde_json::to_value(&self.message).unwrap_or_default();
            let name = value.get("type").and_then(|tag| tag.as_str()).unwrap_or("message").to_owned();
            (name, value.to_string())
        });
        (name, text)
    }

    /// This cluster view as a delta from `previous`, or `None` if it must be sent in full.
    ///
    /// Nearly all streams have the same previous view, so a delta is computed only for the `previous` of the first
    /// call.
    pub fn delta_from(&self, previous: &Arc<Self>) -> Option<&str> {
        let (LiveMessage::Cluster { view: old }, LiveMessage::Cluster { view: new }) =
            (&previous.message, &self.message)
        else {
            return None;
        };
        let (base, text) = self.delta.get_or_init(|| (Arc::downgrade(previous), delta::encode(old, new)));
        text.as_deref().filter(|_| base.as_ptr() == Arc::as_ptr(previous))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_serializes_once_to_its_type_name_and_json() {
        let serialized = SerializedMessage::new(LiveMessage::Hello { version: "1.2.3".into() });
        let (name, text) = serialized.text();
        assert_eq!(name, "hello");
        assert_eq!(&serde_json::from_str::<LiveMessage>(text).expect("json"), serialized.message());
        assert!(std::ptr::eq(text, serialized.text().1), "serialized once");
    }
}
