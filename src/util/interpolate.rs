//! Substitutes variables in text, with the syntax of the Compose specification: `$NAME`, `${NAME}`,
//! a default (`:-`, `-`), a required value (`:?`, `?`), an alternative (`:+`, `+`), and `$$` for a
//! literal dollar sign.

use super::text::quoted;
use crate::limits::{INTERPOLATION_BYTES, INTERPOLATION_DEPTH};

/// A function that returns the value of a variable, or `None` if the variable is not set.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Why variables could not be substituted.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A `${` does not start a valid variable reference.
    #[error("invalid variable reference; write ${{NAME}}, ${{NAME:-default}}, or $$ for a $ sign")]
    Syntax,
    /// The variable in `${NAME:?reason}` has no value.
    #[error("the required variable {name} has no value{}", suffix(.reason))]
    Required {
        /// The name of the required variable.
        name: String,
        /// The text after the question mark, which may be empty.
        reason: String,
    },
    /// Variable references are nested too deeply.
    #[error("variable references are nested deeper than {} levels", INTERPOLATION_DEPTH)]
    TooDeep,
    /// The substituted values are too large in total.
    #[error("variables expand to more than {} bytes in total", INTERPOLATION_BYTES)]
    TooLarge,
}

fn suffix(reason: &str) -> String {
    if reason.is_empty() { String::new() } else { format!(": {}", quoted(reason)) }
}

/// Substitutes `$NAME` and `${NAME}` references in strings, and limits the total size of the
/// substituted values across all calls.
#[derive(Debug, Default)]
pub struct Interpolator {
    substituted_bytes: usize,
    unset: Vec<String>,
}

impl Interpolator {
    /// Returns `text` with its variables substituted. An unset variable without a default becomes
    /// an empty string and is recorded for [`Interpolator::take_unset`].
    pub fn expand(&mut self, text: &str, lookup: Lookup<'_>) -> Result<String, Error> {
        self.expand_nested(text, lookup, 0)
    }

    /// Returns the names of the unset variables that were substituted since the last call.
    pub fn take_unset(&mut self) -> Vec<String> {
        std::mem::take(&mut self.unset)
    }

    /// Returns the value of the variable `name`, and counts its size toward the limit.
    pub fn value(&mut self, name: &str, lookup: Lookup<'_>) -> Result<Option<String>, Error> {
        let value = lookup(name);
        let bytes = value.as_ref().map_or(0, String::len);
        self.substituted_bytes = self.substituted_bytes.saturating_add(bytes);
        if self.substituted_bytes > INTERPOLATION_BYTES { Err(Error::TooLarge) } else { Ok(value) }
    }

    fn expand_nested(
        &mut self,
        mut text: &str,
        lookup: Lookup<'_>,
        depth: usize,
    ) -> Result<String, Error> {
        if depth > INTERPOLATION_DEPTH {
            return Err(Error::TooDeep);
        }
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once('$') {
            expanded.push_str(before);
            let (reference, rest) = match after.strip_prefix('{') {
                Some(braced) => split_at_closing_brace(braced).ok_or(Error::Syntax)?,
                None => split_name(after),
            };
            if reference.is_empty() && !after.starts_with('{') {
                expanded.push('$');
                text = rest.strip_prefix('$').unwrap_or(rest);
            } else {
                expanded.push_str(&self.substitute(reference, lookup, depth)?);
                text = rest;
            }
        }
        Ok(expanded + text)
    }

    /// Evaluates one variable reference without its dollar sign and braces, such as `PORT:-80`.
    fn substitute(
        &mut self,
        reference: &str,
        lookup: Lookup<'_>,
        depth: usize,
    ) -> Result<String, Error> {
        let (name, modifier) = split_name(reference);
        if name.is_empty() {
            return Err(Error::Syntax);
        }
        let value = self.value(name, lookup)?;
        if modifier.is_empty() {
            self.unset.extend(value.is_none().then(|| name.to_owned()));
            return Ok(value.unwrap_or_default());
        }
        // In `:-`, `:?` and `:+`, an empty variable counts as unset.
        let (value, modifier) = match modifier.strip_prefix(':') {
            Some(modifier) => (value.filter(|value| !value.is_empty()), modifier),
            None => (value, modifier),
        };
        let (operator, operand) = modifier.split_at_checked(1).ok_or(Error::Syntax)?;
        match (operator, value) {
            ("-" | "?", Some(value)) => Ok(value),
            ("-", None) | ("+", Some(_)) => self.expand_nested(operand, lookup, depth + 1),
            ("+", None) => Ok(String::new()),
            ("?", None) => {
                let reason = self.expand_nested(operand, lookup, depth + 1)?;
                Err(Error::Required { name: name.to_owned(), reason })
            }
            _ => Err(Error::Syntax),
        }
    }
}

/// Splits `text` into its leading variable name, which may be empty, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Splits the text after a `${` at the matching `}`. If the braces in a default value are not
/// balanced, the last `}` ends the reference, as in Docker Compose.
fn split_at_closing_brace(text: &str) -> Option<(&str, &str)> {
    let mut open = 1_usize;
    let matching = text.bytes().position(|byte| {
        open = open + usize::from(byte == b'{') - usize::from(byte == b'}');
        open == 0
    });
    let end = matching.or_else(|| text.rfind('}'))?;
    Some((&text[..end], &text[end + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<String> {
        match name {
            "SET" => Some("$v".to_owned()),
            "EMPTY" => Some(String::new()),
            "LARGE" => Some("x".repeat(INTERPOLATION_BYTES / 2 + 1)),
            _ => None,
        }
    }

    #[test]
    fn substitutes_every_form_of_reference() {
        for (text, expected) in [
            ("a$SET.${SET}b", "a$v.$vb"),
            ("$$SET $$$SET $ $1 $é $", "$SET $$v $ $1 $é $"),
            ("${SET:-d} ${EMPTY:-d} ${NO:-d}", "$v d d"),
            ("${SET-d} ${EMPTY-d} ${NO-d}", "$v  d"),
            ("${SET:+a} ${EMPTY:+a} ${NO:+a}", "a  "),
            ("${SET+a} ${EMPTY+a} ${NO+a}", "a a "),
            ("${SET:?r}${EMPTY?r}", "$v"),
            ("${NO:-${NO-${SET}}/x}y", "$v/xy"),
            ("${SET:-${NO:?unused}}", "$v"),
            ("${NO:-{a}}x ${NO:-$${a}} ${NO:-{a}", "{a}x ${a} {a"),
        ] {
            let mut interpolator = Interpolator::default();
            assert_eq!(interpolator.expand(text, &lookup).unwrap(), expected, "{text}");
            assert!(interpolator.take_unset().is_empty(), "{text}");
        }
    }

    #[test]
    fn unset_variables_are_empty_and_recorded() {
        let mut interpolator = Interpolator::default();
        assert_eq!(interpolator.expand("a$ONE${TWO}$EMPTY", &lookup).unwrap(), "a");
        assert_eq!(interpolator.take_unset(), ["ONE", "TWO"]);
    }

    #[test]
    fn rejects_invalid_missing_and_oversized_references() {
        let expand = |text: &str| Interpolator::default().expand(text, &lookup).unwrap_err();
        for text in ["${", "${}", "${SET", "${1}", "${ SET}", "${SET:}", "${SET/a/b}", "${SETé}"] {
            assert_eq!(expand(text), Error::Syntax, "{text}");
        }
        let required = Error::Required { name: "EMPTY".to_owned(), reason: "set $v".to_owned() };
        assert_eq!(expand("${EMPTY:?set $SET}"), required);
        assert_eq!(expand("$LARGE$LARGE"), Error::TooLarge);
        assert_eq!(expand(&("${NO:-".repeat(99) + &"}".repeat(99))), Error::TooDeep);
    }
}
