//! The macros of this workspace.
//!
//! `commit!` embeds the build's commit in each `main`, and `#[boxed]` makes an async function
//! compile only once.

mod boxed;
mod commit;

use proc_macro::TokenStream;

/// Expands to the abbreviated hash of the commit as a text. It ends with `-dirty` if files differ
/// from the commit, and is `unknown` without git and without the environment variable `ZOT_COMMIT`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    commit::expand()
}

/// Returns the future of an `async fn` in a box. The function is then compiled once, in its own
/// crate.
///
/// Otherwise the compiler translates the body of an `async fn` where it is first awaited, together
/// with all that it awaits itself: in each binary and in each test. Use this for functions that
/// other crates await and that do much.
///
/// On a trait and on its `impl` blocks, it boxes every `async fn`, so that the trait can be used
/// with `dyn`.
#[proc_macro_attribute]
pub fn boxed(_: TokenStream, item: TokenStream) -> TokenStream {
    boxed::expand(syn::parse_macro_input!(item))
        .unwrap_or_else(syn::Error::into_compile_error)
        .into()
}
