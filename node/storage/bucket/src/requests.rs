//! Counts requests to a bucket by kind. Attempts that failed are included.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident $name:ident,)*) => {
        /// The kind of a request.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum RequestKind {
            $($(#[$doc])* $kind,)*
        }

        /// Requests sent since the bucket was opened, including failed attempts.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct RequestCounts {
            $($(#[$doc])* pub $name: u64,)*
        }

        /// Counts requests.
        #[derive(Debug, Default)]
        pub struct RequestCounters {
            $($name: AtomicU64,)*
        }

        impl RequestCounters {
            /// Returns the counts.
            pub fn read(&self) -> RequestCounts {
                RequestCounts { $($name: self.$name.load(Ordering::Relaxed),)* }
            }

            /// Counts a request, and returns the name of its kind.
            pub fn count(&self, kind: RequestKind) -> &'static str {
                let (counter, name) = match kind {
                    $(RequestKind::$kind => (&self.$name, stringify!($name)),)*
                };
                counter.fetch_add(1, Ordering::Relaxed);
                name
            }
        }

        impl RequestCounts {
            /// Returns the number of all requests.
            #[must_use]
            pub fn all(&self) -> u64 {
                [$(self.$name),*].iter().sum()
            }

            /// Returns the requests sent after `earlier` was read.
            #[must_use]
            pub fn since(&self, earlier: &Self) -> Self {
                Self { $($name: self.$name - earlier.$name,)* }
            }
        }
    };
}

kinds! {
    /// Stores a whole object.
    Put put,
    /// Reads an object.
    Get get,
    /// Reads the metadata of an object or of the bucket.
    Head head,
    /// Removes an object.
    Delete delete,
    /// Starts a multipart upload.
    CreateMultipart create_multipart,
    /// Stores a part.
    UploadPart upload_part,
    /// Makes parts an object.
    CompleteMultipart complete_multipart,
    /// Removes parts.
    AbortMultipart abort_multipart,
    /// Lists objects or multipart uploads.
    List list,
    /// Copies an object or a part.
    Copy copy,
    /// Anything else.
    Other other,
}
