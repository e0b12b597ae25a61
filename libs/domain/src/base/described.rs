//! Enums whose properties are declared in one table.

/// Declares an enum with one descriptor for each variant, so that `ALL` cannot omit one.
macro_rules! described {
    ($(#[$doc:meta])* $name:ident: $spec:ty { $($(#[$variant_doc:meta])* $variant:ident => $row:expr,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $name {
            $(#[doc = concat!(stringify!($variant), ".")] $(#[$variant_doc])* $variant,)+
        }

        impl $name {
            /// Every variant, in the order of declaration.
            pub const ALL: &'static [Self] = &[$(Self::$variant),+];

            /// The variant's descriptor.
            pub fn spec(self) -> $spec {
                match self { $(Self::$variant => $row,)+ }
            }
        }
    };
}

pub(crate) use described;
