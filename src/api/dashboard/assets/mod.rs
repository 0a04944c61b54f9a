//! The static files of the dashboard, which are compiled into the binary and contain no data.

/// The only HTML document. Its script loads every page into it.
pub const SHELL: &str = include_str!("index.html");
/// The script, served as `/ui/app.js`.
pub const SCRIPT: &str = include_str!("app.js");
/// The style sheet, served as `/ui/app.css`.
pub const STYLE: &str = include_str!("app.css");
/// The logo, served as `/ui/icon.svg`.
pub const ICON: &str = include_str!("icon.svg");
