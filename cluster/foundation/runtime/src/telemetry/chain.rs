//! Formats an error with its causes.

use std::error::Error;
use std::fmt;

/// The maximum number of causes that are written, because a chain may loop.
const REASONS_MAX: usize = 16;

/// Displays an error followed by each of its sources: `open blob: permission denied`. Some errors
/// already end with the text of a later source: what they say is not repeated.
pub fn chain<'e>(error: &'e (dyn Error + 'static)) -> impl fmt::Display + 'e {
    ErrorChain(error)
}

struct ErrorChain<'e>(&'e (dyn Error + 'static));

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let errors =
            std::iter::successors(Some(self.0), |&error| error.source()).take(REASONS_MAX + 1);
        let mut texts: Vec<String> = errors.map(ToString::to_string).collect();
        texts.dedup();
        texts.retain(|text| !text.is_empty());
        let mut rest = texts.as_slice();
        while let [text, causes @ ..] = rest {
            f.write_str(text)?;
            let rendered = causes.iter().rposition(|cause| text.ends_with(cause.as_str()));
            rest = causes.get(rendered.map_or(0, |last| last + 1)..).unwrap_or_default();
            if !rest.is_empty() {
                f.write_str(": ")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{text}")]
    struct Failure {
        text: &'static str,
        source: Option<Box<Failure>>,
    }

    /// The text of errors of which each is the source of the one before it.
    fn rendered(texts: &[&'static str]) -> String {
        let failure =
            texts.iter().rev().fold(None, |source, text| Some(Box::new(Failure { text, source })));
        chain(&*failure.unwrap()).to_string()
    }

    #[test]
    fn each_error_cause_is_rendered_once() {
        assert_eq!(rendered(&["open blob", "permission denied"]), "open blob: permission denied");
        assert_eq!(rendered(&["ask a: refused", "refused", "refused"]), "ask a: refused");
        assert_eq!(
            rendered(&["no answer: refused", "transport error", "refused"]),
            "no answer: refused"
        );
        assert_eq!(
            rendered(&["ask a: connect: refused", "connect: refused", "refused (os error 111)"]),
            "ask a: connect: refused: refused (os error 111)"
        );
        // The way tonic reports an unreachable server.
        assert_eq!(
            rendered(&["no answer", "refused", "transport error", "refused"]),
            "no answer: refused"
        );
    }
}
