//! The settings of the alert webhook, which is off unless it has a URL.

use std::path::PathBuf;

use super::values::{absolute_path, optional, or_none};
use super::{ConfigBuilder, Entry, Setting};
use crate::telemetry::webhook::{UrlSource, Webhook, WebhookUrl};

/// The settings of the alert webhook.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlertsConfig {
    /// The URL that alerts are posted to.
    pub url: Setting<Option<WebhookUrl>>,
    /// The file that holds the webhook's URL, as an alternative to `url`.
    pub url_file: Setting<Option<PathBuf>>,
    /// The file that holds a bearer token for the webhook.
    pub token_file: Setting<Option<PathBuf>>,
    /// The CA certificates that are trusted in addition to the system's.
    pub ca_file: Setting<Option<PathBuf>>,
}

impl AlertsConfig {
    /// Returns the configured webhook, or `None` if alerts are off.
    pub fn webhook(&self) -> Option<Webhook> {
        let inline = self.url.value.clone().map(UrlSource::Inline);
        Some(Webhook {
            url: inline.or_else(|| self.url_file.value.clone().map(UrlSource::File))?,
            token_file: self.token_file.value.clone(),
            ca_file: self.ca_file.value.clone(),
        })
    }

    pub(super) fn entries(&self) -> [Entry; 4] {
        let file =
            |path: &Option<PathBuf>| or_none(path.as_ref().map(|path| path.display()).as_slice());
        [
            self.url.entry("alerts.url", |url| or_none(url.as_slice())),
            self.url_file.entry("alerts.urlFile", file),
            self.token_file.entry("alerts.tokenFile", file),
            self.ca_file.entry("alerts.caFile", file),
        ]
    }
}

impl ConfigBuilder {
    pub(super) fn alerts(&mut self) -> AlertsConfig {
        let has_url = ["alerts.url", "alerts.urlFile"].iter().any(|k| self.values.contains_key(k));
        let file = |text: &str| optional(text, absolute_path);
        let alerts = AlertsConfig {
            url: self.resolve("alerts.url", None, |text| optional(text, WebhookUrl::parse)),
            url_file: self.resolve("alerts.urlFile", None, |text| {
                // The usual message quotes the value, which may be the secret URL by mistake.
                file(text).map_err(|_| "must be the absolute path of a file".to_owned())
            }),
            token_file: self.resolve("alerts.tokenFile", None, file),
            ca_file: self.resolve("alerts.caFile", None, file),
        };
        if alerts.url.value.is_some() && alerts.url_file.value.is_some() {
            let origin = &alerts.url_file.origin;
            self.errors.push(format!("{origin}: set only one of alerts.url and alerts.urlFile"));
        }
        for (key, file) in [("tokenFile", &alerts.token_file), ("caFile", &alerts.ca_file)] {
            if file.value.is_some() && !has_url {
                let origin = &file.origin;
                self.errors
                    .push(format!("{origin}: alerts.{key} requires alerts.url or alerts.urlFile"));
            }
        }
        alerts
    }
}
