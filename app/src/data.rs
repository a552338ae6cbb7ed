//! A page's data: asked for on the server, carried in the HTML, read again in the browser. Invariant: there is one
//! kind of resource whatever it holds (`Payload`), because leptos compiles its whole machinery anew for each type.

use crate::{error::AppError, json, rpc::decode_error};
use leptos::{prelude::*, tachys::view::any_view::IntoAny};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};
use std::{any::Any, future::Future, marker::PhantomData, pin::Pin, sync::Arc};

/// What a server function answered: the value where it was asked, its JSON where it came with the HTML.
#[derive(Clone)]
enum Payload {
    Value {
        value: Arc<dyn Any + Send + Sync>,
        /// For the browser; empty there.
        text: Arc<str>,
    },
    Text(Arc<str>),
}

impl Payload {
    fn new<T: Serialize + Send + Sync + 'static>(value: T) -> Self {
        // The browser never writes what it read.
        #[cfg(feature = "ssr")]
        let text = serde_json::to_string(&value).unwrap_or_default().into();
        #[cfg(not(feature = "ssr"))]
        let text = "".into();
        Self::Value { value: Arc::new(value), text }
    }

    fn get<T: DeserializeOwned + Clone + 'static>(&self) -> Option<T> {
        match self {
            Self::Value { value, .. } => value.downcast_ref::<T>().cloned(),
            Self::Text(text) => json::parse(text).and_then(json::from_value),
        }
    }
}

/// Double quotes become single ones and the other way round. The text travels as a JSON string inside a script's string, where each of its
/// many double quotes would be escaped twice and take four bytes; single ones stay as they are.
fn swap_quotes(text: &str) -> String {
    let swap = |byte| match byte {
        b'"' => b'\'',
        b'\'' => b'"',
        other => other,
    };
    // Both are ASCII, so it stays UTF-8.
    String::from_utf8(text.bytes().map(swap).collect()).unwrap_or_default()
}

impl Serialize for Payload {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Value { text, .. } | Self::Text(text) => serializer.serialize_str(&swap_quotes(text)),
        }
    }
}

impl<'de> Deserialize<'de> for Payload {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self::Text(swap_quotes(&text).into()))
    }
}

type PayloadResult = Result<Payload, AppError>;
type FetchFuture = Pin<Box<dyn Future<Output = PayloadResult> + Send>>;

/// The data of a page.
pub(crate) struct PageData<T> {
    resource: Resource<PayloadResult>,
    marker: PhantomData<fn() -> T>,
}

impl<T> Clone for PageData<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for PageData<T> {}

impl<T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static> PageData<T> {
    /// Asks once.
    pub(crate) fn new<F>(fetch: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, AppError>> + Send + 'static,
    {
        Self::keyed(Signal::stored(String::new()), move |_| fetch())
    }

    /// Asks for `key`, and again when it changes.
    pub(crate) fn keyed<F>(key: impl Into<Signal<String>>, fetch: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, AppError>> + Send + 'static,
    {
        let resource = resource(
            key.into(),
            Arc::new(move |key| {
                let request = fetch(key);
                Box::pin(async move { request.await.map(Payload::new) })
            }),
        );
        Self { resource, marker: PhantomData }
    }

    /// Asks again; the page keeps what it shows until the answer is there.
    pub(crate) fn refetch(self) {
        self.resource.refetch();
    }

    /// What `content` makes of the answer, once it is there; it is made anew for the next answer and for nothing else. Only making and
    /// showing know the type; the waiting between them is compiled once.
    pub(crate) fn view(self, content: impl Fn(T) -> AnyView + Send + Sync + 'static) -> ViewLoader {
        view_loader(self.resource, Arc::new(move |payload: &Payload| payload.get().map(&content)))
    }
}

/// Makes the future of a view, anew for each answer.
pub(crate) type ViewLoader = Arc<dyn Fn() -> ViewFuture + Send + Sync>;
/// The view, or the problem instead.
pub(crate) type ViewFuture = Pin<Box<dyn Future<Output = Result<AnyView, AppError>> + Send>>;

/// What shows an answer; none when it is not of the page's type.
type RenderPayload = Arc<dyn Fn(&Payload) -> Option<AnyView> + Send + Sync>;

fn view_loader(resource: Resource<PayloadResult>, render: RenderPayload) -> ViewLoader {
    Arc::new(move || {
        let render = Arc::clone(&render);
        Box::pin(async move {
            let payload = resource.await?;
            // The answer alone makes the page anew. What is read while it is made would do so, too, and take open dialogs, menus and
            // what is typed along: the list of clusters, for one, is told of each that comes. What follows a signal reads it in a
            // closure or a memo of its own.
            untrack(|| render(&payload)).ok_or_else(decode_error)
        })
    })
}

fn resource(key: Signal<String>, fetch: Arc<dyn Fn(String) -> FetchFuture + Send + Sync>) -> Resource<PayloadResult> {
    Resource::new(move || key.get(), move |key| fetch(key))
}

/// Boxing a view.
pub(crate) trait Boxed {
    /// The view as the one type that all functions here return.
    fn boxed(self) -> AnyView;
}

/// Without the wrapper that `view!` puts around it: elements inside others have none, and one type fewer is compiled.
impl<T: IntoAny> Boxed for View<T> {
    fn boxed(self) -> AnyView {
        self.into_inner().into_any()
    }
}

/// A memo. The closure is boxed, so that memos are compiled once a type and not once a closure.
pub(crate) fn memo<T: PartialEq + Send + Sync + 'static>(value: impl Fn() -> T + Send + Sync + 'static) -> Memo<T> {
    fn from_boxed<T: PartialEq + Send + Sync + 'static>(value: Box<dyn Fn() -> T + Send + Sync>) -> Memo<T> {
        Memo::new(move |_| value())
    }
    from_boxed(Box::new(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_round_trips_both_kinds_of_quotes() {
        let strings = vec!["it's \"so\" \\' ü".to_owned()];
        let payload = Payload::Text(serde_json::to_string(&strings).expect("json").into());
        let text = serde_json::to_string(&payload).expect("json");
        assert!(text.starts_with("\"['it"), "{text}");
        assert_eq!(serde_json::from_str::<Payload>(&text).expect("payload").get(), Some(strings));
    }

    #[test]
    fn embedded_payload_equals_the_fetched_value() {
        let fetched = Payload::Value { value: Arc::new(vec![1_u8, 2]), text: "[1,2]".into() };
        let embedded: Payload = serde_json::from_str(&serde_json::to_string(&fetched).expect("json")).expect("payload");
        assert_eq!(fetched.get::<Vec<u8>>(), Some(vec![1, 2]));
        assert_eq!(embedded.get::<Vec<u8>>(), Some(vec![1, 2]));
        assert_eq!(embedded.get::<String>(), None);
    }
}
