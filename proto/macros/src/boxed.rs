//! Turns `async fn name(&self) -> T` into `fn name<'future>(&'future self) -> Pin<Box<dyn
//! Future<Output = T> + Send + 'future>>`.
//!
//! All arguments share one lifetime. The `async-trait` crate gives each its own, and relates them
//! in a `where` clause. The compiler does not cache what it proves under such a clause, so it
//! proves `Send` for every type again in every method, which doubled the time to compile a crate.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, format_ident, quote};
use syn::{
    Block, Error, Expr, FnArg, ImplItem, Item, Lifetime, ParenthesizedGenericArguments, Pat,
    ReceiverKind, ReturnType, Signature, Stmt, TraitItem, Type, TypeFnPtr, TypeImplTrait,
    TypeReference, parse_quote,
    visit_mut::{self, VisitMut},
};

/// Returns the function, trait or `impl` block with boxed futures.
pub(crate) fn expand(mut item: Item) -> Result<TokenStream, Error> {
    match &mut item {
        Item::Fn(function) if function.sig.asyncness.is_some() => {
            box_future(&mut function.sig, Some(&mut function.block))?;
        }
        Item::Trait(declaration) => {
            for item in &mut declaration.items {
                if let TraitItem::Fn(method) = item {
                    box_future(&mut method.sig, method.default.as_mut())?;
                }
            }
        }
        Item::Impl(implementation) => {
            for item in &mut implementation.items {
                if let ImplItem::Fn(method) = item {
                    box_future(&mut method.sig, Some(&mut method.block))?;
                }
            }
        }
        _ => return Err(Error::new_spanned(item, "expected an `async fn`, a trait or an `impl`")),
    }
    Ok(item.into_token_stream())
}

/// Rewrites a function if it is `async`.
fn box_future(signature: &mut Signature, body: Option<&mut Block>) -> Result<(), Error> {
    if signature.asyncness.take().is_none() {
        return Ok(());
    }
    let lifetime = unify_lifetimes(signature)?;
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<
            dyn ::std::future::Future<Output = #output> + ::std::marker::Send + #lifetime
        >>
    };
    let Some(body) = body else { return Ok(()) };
    let arguments: Vec<_> = signature.inputs.iter_mut().enumerate().map(move_argument).collect();
    let statements = &body.stmts;
    // An `async` block has no declared type. The `return` gives it one before any `?` or coercion.
    let future = quote! {
        ::std::boxed::Box::pin(async move {
            if let ::std::option::Option::Some(output) = ::std::option::Option::None::<#output> {
                return output;
            }
            #(#arguments)*
            #(#statements)*
        })
    };
    body.stmts = vec![Stmt::Expr(Expr::Verbatim(future), None)];
    Ok(())
}

/// Returns the statement that moves an argument into the future as a whole, so that it is dropped
/// when an `async fn` would drop it. A block alone captures only what it uses.
fn move_argument((position, argument): (usize, &mut FnArg)) -> TokenStream {
    match argument {
        FnArg::Receiver(receiver) => {
            let this = receiver.self_token;
            quote!(let _ = &#this;)
        }
        FnArg::Typed(argument) => {
            let name = match &*argument.pat {
                Pat::Ident(binding) => binding.ident.clone(),
                _ => format_ident!("argument_{position}"),
            };
            let pattern = std::mem::replace(&mut *argument.pat, parse_quote!(#name));
            match (&pattern, &*argument.ty) {
                (Pat::Wild(_), Type::Reference(_)) => quote!(let _ = #name;),
                (Pat::Wild(_), _) => quote!(let _ = &#name;),
                _ => quote!(let #pattern = #name;),
            }
        }
    }
}

/// Gives the elided lifetimes of a signature one name. Returns the lifetime of the future.
fn unify_lifetimes(signature: &mut Signature) -> Result<Lifetime, Error> {
    let named: Vec<Lifetime> =
        signature.generics.lifetimes().map(|named| named.lifetime.clone()).collect();
    let mut rewriter = LifetimeRewriter {
        future: parse_quote!('future),
        is_borrowed: !named.is_empty(),
        is_generic: signature.generics.type_params().next().is_some(),
        is_output: false,
    };
    signature.inputs.iter_mut().for_each(|input| rewriter.visit_fn_arg_mut(input));
    if rewriter.is_generic {
        return Err(Error::new_spanned(
            signature,
            "a generic function is compiled where its types are known: a box changes nothing",
        ));
    }
    rewriter.is_output = true;
    rewriter.visit_return_type_mut(&mut signature.output);
    if !rewriter.is_borrowed {
        return Ok(parse_quote!('static));
    }
    let future = rewriter.future;
    signature.generics.params.insert(0, parse_quote!(#future));
    for named in named {
        signature.generics.make_where_clause().predicates.push(parse_quote!(#named: #future));
    }
    Ok(future)
}

/// Gives every reference without a lifetime that of the future.
struct LifetimeRewriter {
    future: Lifetime,
    is_borrowed: bool,
    is_generic: bool,
    is_output: bool,
}

impl VisitMut for LifetimeRewriter {
    fn visit_receiver_kind_mut(&mut self, kind: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime, _) = kind {
            self.is_borrowed = true;
            lifetime.get_or_insert_with(|| self.future.clone());
        }
        visit_mut::visit_receiver_kind_mut(self, kind);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        self.is_borrowed |=
            reference.lifetime.as_ref().is_none_or(|lifetime| lifetime.ident != "static");
        let lifetime = reference.lifetime.get_or_insert_with(|| self.future.clone());
        self.visit_lifetime_mut(lifetime);
        // A lifetime behind `&mut` cannot be shortened, and outlives the reference anyway.
        if reference.mutability.is_none() || self.is_output {
            self.visit_type_mut(&mut reference.elem);
        }
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            self.is_borrowed = true;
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
