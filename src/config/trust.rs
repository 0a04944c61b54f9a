//! The setting `images.trust`. It names the files of the keys, which only the agent reads.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::{Value, json};

use super::values::{NONE, absolute_path};
use crate::domain::spec::trust::{DEFAULT_ENTRY, TrustRule, parse_prefix};
use crate::util::feature::Feature;
use crate::util::text::{must_be, quoted};
use crate::yaml::field::Field;

/// The key of the trust policy, which the configuration file gives as a mapping.
pub(super) const KEY: &str = "images.trust";

const RULE: &str = "allow, reject, the absolute path of a public key, or a list of such paths";

/// The rules of `images.trust` by repository prefix. Empty if every image may run.
pub type TrustRules = BTreeMap<String, TrustRule<PathBuf>>;

/// Converts the policy from a YAML mapping to the JSON that its environment variable uses.
pub(super) fn text(mapping: &Field<'_>) -> Option<String> {
    let word = |field: &Field<'_>| field.text(RULE).map(Value::from);
    let rule = |field: &Field<'_>| {
        let value = match field.is_list() {
            true => field.list_of(RULE, |_, item| word(item))?.into(),
            false => word(field)?,
        };
        parse_rule(&value).map_err(|error| field.report(error)).ok().and(Some(value))
    };
    Some(json!(mapping.map_of("a mapping", |key| parse_entry(key).err(), rule)?).to_string())
}

/// Parses the policy from a JSON object or `none`.
pub(super) fn parse(text: &str) -> Result<TrustRules, String> {
    let mut rules = TrustRules::new();
    if text == NONE {
        return Ok(rules);
    }
    let entries: BTreeMap<String, Value> = serde_json::from_str(text)
        .map_err(|_| must_be("a mapping from repository prefixes to keys", text))?;
    for (name, rule) in &entries {
        if rules.insert(parse_entry(name)?, parse_rule(rule)?).is_some() {
            return Err(format!("the prefix {} is listed in two spellings", quoted(name)));
        }
    }
    if !rules.contains_key(DEFAULT_ENTRY) {
        return Err(
            "add `default: reject` or `default: allow` for the images that match no prefix"
                .to_owned(),
        );
    }
    Ok(rules)
}

fn parse_entry(name: &str) -> Result<String, String> {
    let expected = "default, or a prefix with its registry such as docker.io/library/nginx";
    let default = (name == DEFAULT_ENTRY).then(|| name.to_owned());
    default.or_else(|| parse_prefix(name)).ok_or_else(|| must_be(expected, name))
}

fn parse_rule(value: &Value) -> Result<TrustRule<PathBuf>, String> {
    let files = match value {
        _ if value == "allow" => return Ok(TrustRule::Allow),
        _ if value == "reject" => return Ok(TrustRule::Reject),
        Value::Array(files) if !files.is_empty() => files.as_slice(),
        other => std::slice::from_ref(other),
    };
    let file = |file: &Value| {
        let text = file.as_str().map_or_else(|| file.to_string(), str::to_owned);
        absolute_path(&text).map_err(|_| must_be(RULE, &text))
    };
    let files = files.iter().map(file).collect::<Result<_, _>>()?;
    Feature::Tls.require()?;
    Ok(TrustRule::SignedBy(files))
}

/// Formats the policy. The inverse of [`parse`].
pub(super) fn format(rules: &TrustRules) -> String {
    let entries = rules.iter().map(|(prefix, rule)| {
        let rule = match rule {
            TrustRule::Allow => json!("allow"),
            TrustRule::Reject => json!("reject"),
            TrustRule::SignedBy(files) => json!(files),
        };
        (prefix.clone(), rule)
    });
    if rules.is_empty() { NONE.to_owned() } else { Value::Object(entries.collect()).to_string() }
}
