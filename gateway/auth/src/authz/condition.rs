//! Conditions of policies, in CEL. Each is compiled once, and evaluated when its policy would
//! otherwise grant a request.
//!
//! They are about one variable, `req`:
//!
//! | `req.` | |
//! |---|---|
//! | `time` | the time of the request, UTC |
//! | `method`, `userAgent` | the method and the `User-Agent` header |
//! | `action`, `repository` | the requested action, and its repository |
//! | `reference`, `referenceType`, `tag`, `digest` | the manifest; `referenceType` is `tag`, `digest` or empty |
//! | `user.username`, `user.groups`, `auth.anonymous`, `auth.admin` | the user |
//! | `client.ip`, `client.forwardedFor` | the client's address; any client can set `X-Forwarded-For`, so do not rely on the latter |
//! | `tls.enabled`, `tls.version` | the encryption of the connection |
//! | `claims` | the claims of the identity token, with numbers as doubles; empty without a token |

use std::{cell::OnceCell, collections::HashMap, sync::Arc, time::SystemTime};

use cel::{Context, Env, ExecutionError, Program, Value};
use http::{HeaderMap, header::USER_AGENT};

use super::RequestedAction;
use crate::{
    expressions::{environment, of_json, one_line},
    identity::{AuthRequestParts, Identity},
};

const REQUEST: &str = "req";
/// Proxies put the client's address into this header.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// A compiled condition.
#[derive(Debug)]
pub(super) struct CompiledCondition {
    program: Program,
    /// The text for the client if the condition is false.
    message: Option<Arc<str>>,
}

/// Compiles conditions, and holds the functions that they can call.
#[derive(Clone)]
pub(super) struct ConditionCompiler(Arc<Env>);

impl ConditionCompiler {
    /// The language with all functions.
    pub(super) fn new() -> Result<Self, String> {
        environment().map(|environment| Self(Arc::new(environment)))
    }

    /// Compiles a condition, and tries it on a made-up request: this finds unknown names and
    /// results that are neither true nor false.
    pub(super) fn compile(
        &self,
        expression: &str,
        message: Option<&str>,
    ) -> Result<CompiledCondition, String> {
        let program = self.0.compile(expression).map_err(|errors| one_line(&errors.to_string()))?;
        let condition = CompiledCondition {
            program,
            message: message.filter(|text| !text.is_empty()).map(Arc::from),
        };
        match condition.evaluate(self, &sample()) {
            Ok(Value::Bool(_)) => Ok(condition),
            Ok(other) => Err(format!("is {}, expected true or false", other.type_of())),
            Err(error @ ExecutionError::UndeclaredReference(_)) => {
                Err(one_line(&error.to_string()))
            }
            // Other errors may come from the made-up request, which lacks values that a real one
            // has.
            Err(_) => Ok(condition),
        }
    }
}

impl std::fmt::Debug for ConditionCompiler {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ConditionCompiler")
    }
}

impl CompiledCondition {
    fn evaluate(
        &self,
        language: &ConditionCompiler,
        request: &Value,
    ) -> Result<Value, ExecutionError> {
        let mut context = Context::with_env(Arc::clone(&language.0));
        context.add_variable_from_value(REQUEST, request.clone());
        self.program.execute(&context)
    }
}

/// The result of some conditions for a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ConditionResult {
    /// All are true.
    Yes,
    /// One is false, and has this text for the client.
    No(Option<Arc<str>>),
}

/// The values that conditions see of a request, computed when the first condition is evaluated.
pub(super) struct ConditionVariables<'a> {
    language: &'a ConditionCompiler,
    who: &'a Identity,
    asked: &'a AuthRequestParts<'a>,
    wish: &'a RequestedAction<'a>,
    admin: bool,
    value: OnceCell<Value>,
}

impl<'a> ConditionVariables<'a> {
    pub(super) fn new(
        language: &'a ConditionCompiler,
        who: &'a Identity,
        asked: &'a AuthRequestParts<'a>,
        wish: &'a RequestedAction<'a>,
        admin: bool,
    ) -> Self {
        Self { language, who, asked, wish, admin, value: OnceCell::new() }
    }

    /// Evaluates the conditions. One that fails counts as false, without a text.
    pub(super) fn hold(&self, conditions: &[CompiledCondition]) -> ConditionResult {
        for condition in conditions {
            match condition.evaluate(self.language, self.value.get_or_init(|| self.value())) {
                Ok(Value::Bool(true)) => {}
                Ok(Value::Bool(false)) => return ConditionResult::No(condition.message.clone()),
                Ok(other) => {
                    tracing::debug!(found = %other.type_of(), "policy condition is neither true nor false");
                    return ConditionResult::No(None);
                }
                Err(error) => {
                    tracing::debug!(%error, "could not evaluate a policy condition");
                    return ConditionResult::No(None);
                }
            }
        }
        ConditionResult::Yes
    }

    fn value(&self) -> Value {
        let reference = self.wish.reference.unwrap_or_default();
        let (kind, tag, digest) = match reference {
            "" => ("", "", ""),
            digest if digest.contains(':') => ("digest", "", digest),
            tag => ("tag", tag, ""),
        };
        let groups: Vec<Value> =
            self.who.groups.iter().map(|group| Value::from(&**group)).collect();
        let tls = self.asked.peer.tls.as_ref();
        map([
            ("time", now()),
            ("method", self.asked.method.as_str().into()),
            ("userAgent", text(self.asked.headers, USER_AGENT.as_str()).into()),
            ("action", self.wish.action.as_str().into()),
            ("repository", self.wish.repository.into()),
            ("reference", reference.into()),
            ("referenceType", kind.into()),
            ("tag", tag.into()),
            ("digest", digest.into()),
            (
                "user",
                map([
                    ("username", self.who.user().unwrap_or_default().into()),
                    ("groups", groups.into()),
                ]),
            ),
            (
                "auth",
                map([
                    ("anonymous", Value::Bool(self.who.is_anonymous())),
                    ("admin", Value::Bool(self.admin)),
                ]),
            ),
            (
                "client",
                map([
                    ("ip", self.asked.peer.address.ip().to_canonical().to_string().into()),
                    ("forwardedFor", forwarded_for(self.asked.headers)),
                ]),
            ),
            (
                "tls",
                map([
                    ("enabled", Value::Bool(tls.is_some())),
                    ("version", tls.map_or("", |tls| tls.version).into()),
                ]),
            ),
            ("claims", self.who.claims.as_deref().map_or_else(|| map([]), of_json)),
        ])
    }
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> Value {
    entries.into_iter().collect::<HashMap<_, _>>().into()
}

fn now() -> Value {
    Value::Timestamp(chrono::DateTime::<chrono::Utc>::from(SystemTime::now()).fixed_offset())
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn forwarded_for(headers: &HeaderMap) -> Value {
    let values = headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
    let addresses = values
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|address| !address.is_empty());
    addresses.map(Value::from).collect::<Vec<_>>().into()
}

/// The made-up request that a new condition is tried on.
fn sample() -> Value {
    let empty = || Value::from("");
    let none = || Value::from(Vec::<Value>::new());
    map([
        ("time", now()),
        ("method", "GET".into()),
        ("userAgent", empty()),
        ("action", "read".into()),
        ("repository", "repository".into()),
        ("reference", "latest".into()),
        ("referenceType", "tag".into()),
        ("tag", "latest".into()),
        ("digest", empty()),
        ("user", map([("username", "user".into()), ("groups", none())])),
        ("auth", map([("anonymous", Value::Bool(false)), ("admin", Value::Bool(false))])),
        ("client", map([("ip", "127.0.0.1".into()), ("forwardedFor", none())])),
        ("tls", map([("enabled", Value::Bool(false)), ("version", empty())])),
        ("claims", map([])),
    ])
}
