//! `#[boxed_futures]`, which keeps a crate's async methods from being compiled again in its callers.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{FnArg, ImplItem, ImplItemFn, ItemImpl, Pat, ReceiverKind, ReturnType, Signature, Visibility, parse_quote};

/// Makes the async methods of an inherent `impl` block return boxed futures, as `async_trait` does for a trait.
///
/// rustc generates the body of a plain `async fn` in each crate that awaits it, and proves there again that the future
/// is `Send`. Generic methods are left unchanged, because their callers compile them in any case.
#[proc_macro_attribute]
pub fn boxed_futures(_: TokenStream, input: TokenStream) -> TokenStream {
    let mut block = syn::parse_macro_input!(input as ItemImpl);

    let wrappers = block.items.iter_mut().filter_map(|item| match item {
        ImplItem::Fn(method) => wrap(method),
        _ => None,
    });
    let wrappers: Vec<_> = wrappers.collect();

    block.items.extend(wrappers);
    block.into_token_stream().into()
}

/// Gives `method` a private name, and returns a wrapper with the original name.
fn wrap(method: &mut ImplItemFn) -> Option<ImplItem> {
    let mut signature = boxed_signature(&method.sig)?;

    let arguments = signature.inputs.iter_mut().enumerate().map(|(index, input)| match input {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            receiver.self_token.to_token_stream()
        }
        FnArg::Typed(argument) => {
            let name = match &*argument.pat {
                Pat::Ident(pattern) => pattern.ident.clone(),
                _ => format_ident!("argument_{index}"),
            };
            argument.pat = parse_quote!(#name);
            name.into_token_stream()
        }
    });
    let arguments: Vec<_> = arguments.collect();

    method.sig.ident = format_ident!("{}_unboxed", signature.ident);
    let inner = &method.sig.ident;
    let attributes = &method.attrs;
    let visibility = std::mem::replace(&mut method.vis, Visibility::Inherited);
    Some(ImplItem::Verbatim(quote!(#(#attributes)* #visibility #signature { Box::pin(Self::#inner(#(#arguments),*)) })))
}

/// Returns `None` for a method that is generic or not async.
fn boxed_signature(original: &Signature) -> Option<Signature> {
    let mut signature = original.clone();
    signature.asyncness.take()?;

    let mut visitor = NameLifetimes { generic: !signature.generics.params.is_empty() };
    visitor.visit_signature_mut(&mut signature);

    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.generics = parse_quote!(<'call>);
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>);
    (!visitor.generic).then_some(signature)
}

/// Gives every elided lifetime the name `'call`.
struct NameLifetimes {
    generic: bool,
}

impl VisitMut for NameLifetimes {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        match &mut receiver.kind {
            ReceiverKind::Reference(_, lifetime, _) => *lifetime = Some(parse_quote!('call)),
            ReceiverKind::Typed(_, receiver_type) => self.visit_type_mut(receiver_type),
            _ => {}
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('call));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    // `Type<'_>` can be invariant, so it needs a lifetime parameter of its own.
    fn visit_lifetime_mut(&mut self, lifetime: &mut syn::Lifetime) {
        self.generic |= lifetime.ident == "_";
    }

    fn visit_type_impl_trait_mut(&mut self, _: &mut syn::TypeImplTrait) {
        self.generic = true;
    }

    // The lifetimes in `Fn(&T)` and `fn(&T)` are not the method's.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}

    fn visit_type_fn_ptr_mut(&mut self, _: &mut syn::TypeFnPtr) {}
}
