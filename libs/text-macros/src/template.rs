//! Turns a format string into the calls that build its `Text`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::{Error, Ident, LitStr, MetaNameValue, Token};

/// A format string and its named arguments.
pub(crate) struct Template {
    format: LitStr,
    arguments: Punctuated<MetaNameValue, Token![,]>,
}

impl Parse for Template {
    fn parse(input: ParseStream<'_>) -> syn::Result<Self> {
        let format = input.parse()?;
        input.parse::<Option<Token![,]>>()?;
        Ok(Self { format, arguments: Punctuated::parse_terminated(input)? })
    }
}

impl Template {
    pub(crate) fn expand(&self, code: &str) -> syn::Result<TokenStream> {
        let format = self.format.value();
        let mut pieces = format.split('{');
        let start = pieces.next().unwrap_or_default();
        let mut text = quote!(::tally_domain::Text::new(#code, #start));
        for piece in pieces {
            let (placeholder, words) = piece.split_once('}').ok_or_else(|| self.unsupported())?;
            let (name, options) = placeholder.split_once(':').unwrap_or((placeholder, ""));
            let name = if name == "0" { "value" } else { name };
            let value = self.value(name, options)?;
            // A message that only passes on its value has nothing to translate.
            if format == format!("{{{placeholder}}}") {
                return Ok(value);
            }
            text.extend(quote!(.append(#name, #value, #words)));
        }
        Ok(text)
    }

    fn value(&self, name: &str, options: &str) -> syn::Result<TokenStream> {
        let mut variable: Ident = syn::parse_str(name).map_err(|_| self.unsupported())?;
        variable.set_span(self.format.span());
        let argument = self.arguments.iter().find(|argument| argument.path.is_ident(name));
        let value = argument.map_or(quote!(#variable), |MetaNameValue { value, .. }| quote!((#value)));
        if !options.is_empty() {
            let format = format!("{{:{options}}}");
            return Ok(quote!(::tally_domain::Text::from(format!(#format, &#value))));
        }
        Ok(quote!({
            use ::tally_domain::coded_text::PlainValue as _;
            ::tally_domain::coded_text::Value(&#value).to_text()
        }))
    }

    fn unsupported(&self) -> Error {
        Error::new(self.format.span(), "braces must enclose the name of a value, such as `{count}`")
    }
}
