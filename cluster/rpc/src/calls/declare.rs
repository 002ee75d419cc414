//! The macros that turn the table of calls into code. They use the imports of the table's file.

/// Implements a role of the contract for `RemoteRegistry`, and its service for `GrpcRegistry`.
/// `client` is the method of `RemoteRegistry` that returns the gRPC client.
///
/// Attribute macros do not see the output of macros inside an `impl`, so this macro writes both
/// blocks as a whole. The items in `client { … }` and `server { … }` are copied into them.
macro_rules! service {
    (
        role = $role:ident, service = $service:ident, client = $client:ident;
        $(
            #[rpc(
                $request:ident -> $response:ident $({ $($response_field:ident),* })?
                $(, send = $send:ident $(($question:ident))?)?
                $(, flag = $flag:ident)?
                $(, check = $check:expr)?
            )]
            fn $method:ident(
                $($field:ident $(+ $more:ident)* : $type:ty $(as $name:literal)?),* $(,)?
            ) -> $result:ty;
        )*
        $(client { $($client_items:tt)* } server { $($server_items:tt)* })?
    ) => {
        #[zot_macros::boxed]
        impl zot_contract::$role for RemoteRegistry {
            $(async fn $method(&self, cx: &CallContext $(, $field: $type)*) -> Result<$result> {
                $($check?;)?
                $(let fields!($field $(, $more)*) = IntoWire::into_wire($field);)*
                let message = v1::$request {
                    context: context_with_flow(cx),
                    $($flag: cx.$flag,)?
                    $($field, $($more,)*)*
                };
                let response = send!(self, $client, $method, message $(, $send $(($question))?)?)?;
                Ok(from_response!(response, $response $({ $($response_field),* })?)?)
            })*

            $($($client_items)*)?
        }

        #[tonic::async_trait]
        impl $service for GrpcRegistry {
            $(async fn $method(&self, request: Request<v1::$request>) -> RpcResult<v1::$response> {
                let message = request.into_inner();
                let v1::$request { context, $($flag,)? $($field, $($more,)*)* } = message;
                let flow = flow_of(context.as_ref());
                let cx: CallContext = required("context", context)?;
                $(let cx = CallContext { $flag, ..cx };)?
                $(
                    let name = field_name!($field $(as $name)?);
                    let value = FromWire::from_wire(fields!($field $(, $more)*), name)?;
                    let mut storage = None;
                    let $field = <$type as CallArgument<'_>>::pass(value, &mut storage);
                )*
                let result = flow.scope(self.registry.$method(&cx $(, $field)*)).await;
                let value = result.map_err(|error| refusal(&error))?;
                Ok(Response::new(into_response!(value, $response $({ $($response_field),* })?)))
            })*

            $($($server_items)*)?
        }
    };
}

/// Expands to a single field or a tuple of fields, as an expression or a pattern.
macro_rules! fields {
    ($field:ident) => { $field };
    ($($field:ident),*) => { ($($field),*) };
}

/// Sends a message in the way that `send = …` selects, and awaits the response.
macro_rules! send {
    ($remote:ident, $client:ident, $method:ident, $message:ident) => {
        $remote.await_response($remote.$client().$method($remote.request($message))).await
    };
    ($remote:ident, $client:ident, $method:ident, $message:ident, patient) => {{
        let patient = $remote.patient();
        send!(patient, $client, $method, $message)
    }};
    ($remote:ident, $client:ident, $method:ident, $message:ident, lane($question:ident)) => {{
        let call = async |request| $remote.$client().$method(request).await;
        $remote.often($message, Question::$question, call).await
    }};
    ($remote:ident, $client:ident, $method:ident, $message:ident, new_method) => {
        $remote.await_new_method($remote.$client().$method($remote.request($message))).await
    };
    ($remote:ident, $client:ident, $method:ident, $message:ident, patient_new_method) => {{
        let patient = $remote.patient();
        send!(patient, $client, $method, $message, new_method)
    }};
    ($remote:ident, $client:ident, $method:ident, $message:ident, legacy_path) => {{
        let message = &$message;
        let call = |mut client: AdminClient| async move {
            client.$method($remote.request(message.clone())).await
        };
        $remote.await_response(with_fallback(&$remote.calls, call)).await
    }};
}

/// Converts the result of a method to its response message.
macro_rules! into_response {
    ($value:ident, $message:ident) => {
        IntoWire::<v1::$message>::into_wire($value)
    };
    ($value:ident, $message:ident { $($field:ident),* }) => {{
        let fields!($($field),*) = IntoWire::into_wire($value);
        v1::$message { $($field),* }
    }};
}

/// Validates a response message, and converts it to the result of its method.
macro_rules! from_response {
    ($response:ident, $message:ident) => {
        FromWire::<v1::$message>::from_wire($response, "response")
    };
    ($response:ident, $message:ident { $($field:ident),* }) => {{
        let v1::$message { $($field),* } = $response;
        FromWire::from_wire(fields!($($field),*), stringify!($($field),*))
    }};
}
