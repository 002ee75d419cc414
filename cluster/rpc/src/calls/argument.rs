//! Passes the values that the server has parsed to the methods of the contract.

use std::borrow::Borrow;

use bytes::Bytes;
use zot_contract::{
    LeaseRenewal, LeaseRevocation, ManifestCollisionPolicy, ManifestPush, UploadId, UserRevision,
};
use zot_oci::DigestAlgorithm;

/// The type of a method's argument.
pub(super) trait CallArgument<'a> {
    /// The type that the server parses, such as `Vec<Tag>` for `&[Tag]`.
    type Owned;

    /// Returns the argument. If it is borrowed, `storage` keeps the value during the call.
    fn pass(value: Self::Owned, storage: &'a mut Option<Self::Owned>) -> Self;
}

impl<'a, T: ToOwned + ?Sized> CallArgument<'a> for &'a T {
    type Owned = T::Owned;

    fn pass(value: T::Owned, storage: &'a mut Option<T::Owned>) -> Self {
        <T::Owned as Borrow<T>>::borrow(storage.insert(value))
    }
}

impl<'a, T: ToOwned + ?Sized> CallArgument<'a> for Option<&'a T> {
    type Owned = Option<T::Owned>;

    fn pass(value: Option<T::Owned>, storage: &'a mut Option<Option<T::Owned>>) -> Self {
        Option::as_ref(storage.insert(value)).map(<T::Owned as Borrow<T>>::borrow)
    }
}

macro_rules! passed_by_value {
    ($($type:ty),*) => {$(
        impl<'a> CallArgument<'a> for $type {
            type Owned = Self;

            fn pass(value: Self, _: &'a mut Option<Self>) -> Self {
                value
            }
        }
    )*};
}

passed_by_value!(bool, u32, u64, Bytes, DigestAlgorithm, UploadId, Option<UserRevision>);
passed_by_value!(LeaseRenewal, LeaseRevocation, ManifestCollisionPolicy, ManifestPush);
