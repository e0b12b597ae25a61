//! The macros that build a `tally_domain::Text`. Use them through that crate, which also has their tests.
//!
//! They read the names of a message's values from its format string, so that the source has each message only once.

mod template;

use proc_macro::TokenStream;
use quote::quote;
use syn::parse::{Parse, ParseStream};
use syn::{Attribute, Data, DeriveInput, Error, Fields, Ident, LitStr, Token, parse_macro_input};
use template::Template;

/// A code, a comma, and the message.
struct WithCode<T> {
    code: String,
    message: T,
}

impl<T: Parse> Parse for WithCode<T> {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let code = input.parse::<LitStr>()?.value();
        input.parse::<Token![,]>()?;
        Ok(Self { code, message: input.parse()? })
    }
}

/// Like `format!`, but takes a code first and returns a `Text`: `coded!("change.key_added", "key {key} is added")`.
/// Every value needs a name.
#[proc_macro]
pub fn coded(input: TokenStream) -> TokenStream {
    let WithCode { code, message } = parse_macro_input!(input as WithCode<Template>);
    message.expand(&code).unwrap_or_else(Error::into_compile_error).into()
}

/// Makes a constant `Phrase` from a code and a string: `phrase!("tron.memo", "the memo")`.
#[proc_macro]
pub fn phrase(input: TokenStream) -> TokenStream {
    let WithCode { code, message } = parse_macro_input!(input as WithCode<LitStr>);
    quote!(const { &::tally_domain::Text::new(#code, #message) }).into()
}

/// Implements `Coded` from the `#[error]` attributes of `thiserror`. The code is `Type` or `Type.Variant`, and the
/// field of a tuple is named `value`.
#[proc_macro_derive(Coded)]
pub fn derive_coded(input: TokenStream) -> TokenStream {
    let DeriveInput { ident, attrs, data, .. } = parse_macro_input!(input);
    let arms = match &data {
        Data::Struct(data) => match_arm(&[&ident], &attrs, &data.fields),
        Data::Enum(data) => {
            data.variants.iter().map(|one| match_arm(&[&ident, &one.ident], &one.attrs, &one.fields)).collect()
        }
        Data::Union(_) => Err(Error::new(ident.span(), "a union has no message")),
    };
    let implementation = arms.map(|arms| {
        quote! {
            impl ::tally_domain::Coded for #ident {
                #[allow(unused_variables, reason = "a message need not show every field")]
                fn text(&self) -> ::tally_domain::Text {
                    match self { #arms }
                }
            }
        }
    });
    implementation.unwrap_or_else(Error::into_compile_error).into()
}

fn match_arm(path: &[&Ident], attributes: &[Attribute], fields: &Fields) -> syn::Result<proc_macro2::TokenStream> {
    let code = path.iter().map(ToString::to_string).collect::<Vec<_>>().join(".");
    let message = attributes.iter().find(|attribute| attribute.path().is_ident("error"));
    let message = message.ok_or_else(|| Error::new_spanned(fields, format!("{code} has no #[error]")))?;
    let text = message.parse_args::<Template>()?.expand(&code)?;
    let bindings = fields.iter().map(|field| field.ident.as_ref().map_or(quote!(0: value), |name| quote!(#name)));
    Ok(quote!(#(#path)::* { #(#bindings),* } => #text,))
}
