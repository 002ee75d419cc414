//! The macro that turns the table of calls into code.

/// Generates everything that has one entry per call. The input is a list of traits (*roles*), whose
/// methods have a `#[call]` line. The output has five parts, which are numbered below.
macro_rules! declare_calls {
    ($(
        $(#[doc = $role_doc:literal])*
        pub trait $role:ident {$(
            $(#[doc = $doc:literal])*
            #[call(
                $variant:ident,
                scope = $scope:ident $(($key:ident))?,
                effect = $effect:ident,
                needs = $permission:ident
            )]
            async fn $method:ident(
                &self, cx: &CallContext $(, $argument:ident: $type:ty)* $(,)?
            ) -> $result:ty;
        )*}
    )*) => {
        // 1. The roles as they are written in the table, and their sum.
        $(
            $(#[doc = $role_doc])*
            #[zot_macros::boxed]
            pub trait $role: Send + Sync {$(
                $(#[doc = $doc])*
                async fn $method(&self, cx: &CallContext $(, $argument: $type)*) -> $result;
            )*}
        )*

        /// A whole registry.
        pub trait Registry: $($role +)* std::fmt::Debug {}

        impl<R: $($role +)* std::fmt::Debug + ?Sized> Registry for R {}

        // 2. The description of a call, for code that handles all calls alike.

        /// A call of the contract, without its content.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct RegistryCall<'a> {
            /// The method that was called.
            pub method: RegistryMethod,
            /// The part of the registry that the call concerns.
            pub scope: CallScope<'a>,
        }

        /// A method of the contract.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum RegistryMethod {$($(
            #[doc = concat!("[`", stringify!($role), "::", stringify!($method), "`]")]
            $variant,
        )*)*}

        impl RegistryMethod {
            /// Returns the name of the method in traces and logs, such as `GetManifest`.
            pub fn name(self) -> &'static str {
                match self {$($(Self::$variant => stringify!($variant),)*)*}
            }

            /// Returns whether the method may run on several nodes at a time.
            pub fn effect(self) -> CallEffect {
                match self {$($(Self::$variant => CallEffect::$effect,)*)*}
            }

            /// Returns the permission that the method needs.
            pub fn permission(self) -> CallPermission {
                match self {$($(Self::$variant => CallPermission::$permission,)*)*}
            }
        }

        // 3. The gate, which forwards each call unless an implementation overrides its method.

        /// The future of a call.
        pub type Work<'w, T> = std::pin::Pin<Box<dyn Future<Output = Result<T>> + Send + 'w>>;

        /// A wrapper around other registries. A type that implements it is a whole [`Registry`].
        ///
        /// The gate has every method of the contract. By default, a method forwards the call to the
        /// registry that [`admit`](Self::admit) returns. To change a call, override its method with
        /// a plain `async fn`; the call then bypasses `admit` and [`accompany`](Self::accompany).
        ///
        /// Import this trait only to implement it. Callers use the roles, whose methods have the
        /// same names.
        pub trait RegistryGate: Send + Sync {
            /// Returns the registry that serves `call`, or the error to return instead.
            fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry>;

            /// Returns the future of an admitted call, perhaps with something around it.
            fn accompany<'w, T: Send + 'w>(
                &self,
                _cx: &CallContext,
                _call: RegistryCall<'_>,
                work: Work<'w, T>,
            ) -> Work<'w, T> {
                work
            }

            // These futures are not boxed, so a call allocates once per gate, in part 4.
            $($(
                #[doc = concat!("Serves [`", stringify!($role), "::", stringify!($method), "`].")]
                fn $method(
                    &self, cx: &CallContext $(, $argument: $type)*
                ) -> impl Future<Output = $result> + Send {
                    let scope = CallScope::$scope $(($key))?;
                    let call = RegistryCall { method: RegistryMethod::$variant, scope };
                    async move {
                        let work = self.admit(cx, call)?.$method(cx $(, $argument)*);
                        self.accompany(cx, call, work).await
                    }
                }
            )*)*
        }

        // 4. Every gate has all roles.
        $(
            #[zot_macros::boxed]
            impl<G: RegistryGate> $role for G {$(
                async fn $method(&self, cx: &CallContext $(, $argument: $type)*) -> $result {
                    RegistryGate::$method(self, cx $(, $argument)*).await
                }
            )*}
        )*

        // 5. The table for other crates.

        /// Invokes the macro `$callback` once for each role. It is for a registry that a
        /// [`RegistryGate`] cannot express, because it may send one call to several registries.
        ///
        /// ```text
        /// $callback! {
        ///     Users {
        ///         find_user(user: &UserName) -> Result<Option<FoundUser>>, Read, User(user);
        ///         list_users(page: &PageRequest) -> Result<ListPage<UserName>>, Read, Registry;
        ///         …
        ///     }
        /// }
        /// ```
        ///
        /// The types of the signatures must be in scope.
        #[macro_export]
        macro_rules! for_each_role {
            ($callback:ident) => {$(
                $callback! {
                    $role {$(
                        $method($($argument: $type),*) -> $result, $effect, $scope $(($key))?;
                    )*}
                }
            )*};
        }
    };
}

pub(super) use declare_calls;
