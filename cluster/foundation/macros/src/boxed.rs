//! Turns `async fn name(&self) -> T` into `fn name<'future>(&'future self) -> Pin<Box<dyn
//! Future<Output = T> + Send + 'future>>`.

use proc_macro::TokenStream;
use quote::quote;
use syn::{
    Error, ItemFn, Lifetime, ParenthesizedGenericArguments, ReceiverKind, ReturnType, TypeFnPtr,
    TypeImplTrait, TypeReference, parse_macro_input, parse_quote,
    visit_mut::{self, VisitMut},
};

/// Returns the function with a boxed future, or a compiler error.
pub(crate) fn expand(function: TokenStream) -> TokenStream {
    let function = parse_macro_input!(function as ItemFn);
    boxed(function).unwrap_or_else(Error::into_compile_error).into()
}

fn boxed(function: ItemFn) -> Result<proc_macro2::TokenStream, Error> {
    let ItemFn { attrs, vis, mut sig, block, .. } = function;
    if sig.asyncness.take().is_none() {
        return Err(Error::new_spanned(sig, "only the future of an `async fn` can be boxed"));
    }
    let mut lifetimes = LifetimeRewriter {
        future: parse_quote!('future),
        are_borrowed: !sig.generics.params.is_empty(),
        is_generic: false,
    };
    for input in &mut sig.inputs {
        lifetimes.visit_fn_arg_mut(input);
    }
    if lifetimes.is_generic || sig.generics.type_params().next().is_some() {
        return Err(Error::new_spanned(
            sig,
            "a generic function is compiled where its types are known: a box changes nothing",
        ));
    }
    lifetimes.visit_return_type_mut(&mut sig.output);
    let output = match &sig.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    let future = match lifetimes.are_borrowed {
        true => lifetimes.future,
        false => parse_quote!('static),
    };
    if lifetimes.are_borrowed {
        let named: Vec<Lifetime> =
            sig.generics.lifetimes().map(|named| named.lifetime.clone()).collect();
        sig.generics.params.insert(0, parse_quote!(#future));
        let bounds = &mut sig.generics.make_where_clause().predicates;
        bounds.extend(
            named.iter().map(|named| -> syn::WherePredicate { parse_quote!(#named: #future) }),
        );
    }
    sig.output = parse_quote!(-> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + ::std::marker::Send + #future>>);
    Ok(quote!(#(#attrs)* #vis #sig { ::std::boxed::Box::pin(async move #block) }))
}

/// Gives every reference without a lifetime that of the future.
struct LifetimeRewriter {
    future: Lifetime,
    are_borrowed: bool,
    is_generic: bool,
}

impl VisitMut for LifetimeRewriter {
    fn visit_receiver_kind_mut(&mut self, kind: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime, _) = kind {
            self.are_borrowed = true;
            lifetime.get_or_insert_with(|| self.future.clone());
        }
        visit_mut::visit_receiver_kind_mut(self, kind);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        self.are_borrowed |=
            reference.lifetime.as_ref().is_none_or(|lifetime| lifetime.ident != "static");
        reference.lifetime.get_or_insert_with(|| self.future.clone());
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            self.are_borrowed = true;
            *lifetime = self.future.clone();
        }
    }

    fn visit_type_impl_trait_mut(&mut self, _: &mut TypeImplTrait) {
        self.is_generic = true;
    }

    /// The arguments of a closure have lifetimes of their own.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut ParenthesizedGenericArguments) {
    }

    fn visit_type_fn_ptr_mut(&mut self, _: &mut TypeFnPtr) {}
}
