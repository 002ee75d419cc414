//! Settings whose values are an enumeration of words.

/// Declares an enum as a table of words and variants. Logs show the first word of a variant; files
/// may use any.
macro_rules! words {
    (
        $(#[$meta:meta])*
        pub enum $name:ident {
            $( $(#[$variant_meta:meta])* $word:literal $(or $other:literal)* => $variant:ident, )*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $( $(#[$variant_meta])* $variant, )*
        }

        impl $name {
            /// The word for this value in the file.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self {
                    $( Self::$variant => $word, )*
                }
            }
        }

        impl $crate::setting::Setting for $name {
            fn read(found: &$crate::setting::ConfigValue<'_>) -> Option<Self> {
                match found.value.as_str() {
                    $( Some($word $(| $other)*) => Some(Self::$variant), )*
                    _ => {
                        found.expected(concat!("one of" $(, " `", $word, "`")*));
                        None
                    }
                }
            }

            fn show(&self) -> serde_json::Value {
                serde_json::Value::from(self.as_str())
            }

            fn schema() -> serde_json::Value {
                $crate::setting::schema::one_of(&[$( $word $(, $other)* ),*])
            }
        }
    };
}
pub(crate) use words;
