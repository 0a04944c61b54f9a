//! Numbers the lines of all files of a Compose project consecutively, so that a YAML node's line
//! number also identifies its file after the files have been merged.

use std::sync::Arc;

use crate::domain::spec::ValidationError;
use crate::yaml::{Diagnostic, Diagnostics};

/// The format of a file in a Compose project.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    Compose,
    Env,
    Seccomp,
}

/// One file of a Compose project.
#[derive(Clone, Debug)]
pub struct Source {
    name: String,
    kind: FileKind,
    pub text: Arc<str>,
    /// Added to a line number in this file to make it unique across all files of the project.
    pub offset: usize,
}

/// The files of a Compose project, in the order in which they were read.
#[derive(Debug, Default)]
pub struct SourceMap {
    sources: Vec<Source>,
}

impl SourceMap {
    /// Adds a file and assigns it a range of line numbers that no other file of the project uses.
    pub fn add(&mut self, name: &str, kind: FileKind, text: &str) -> Source {
        // Reserve one line number per byte of the previous file, plus a margin for line 0, which
        // means the whole file, and for errors that the YAML parser reports past the last line.
        let offset = self.sources.last().map_or(0, |last| last.offset + last.text.len() + 4);
        let name = name.replace(char::is_control, "?");
        let source = Source { name, kind, text: text.into(), offset };
        self.sources.push(source.clone());
        source
    }

    /// Returns the file name and the line in that file for a project-wide line number.
    pub fn locate(&self, line: usize) -> (&str, usize) {
        let source = self.sources.iter().rfind(|source| source.offset <= line);
        source.map_or(("", 0), |source| (source.name.as_str(), line - source.offset))
    }

    /// Converts diagnostics with project-wide line numbers to errors that name their file.
    pub fn locate_all(&self, diagnostics: Diagnostics) -> Vec<ValidationError> {
        let (mut kept, omitted) = diagnostics.into_parts();
        // An invalid value that several services inherit causes the same error once per service.
        kept.dedup();
        if omitted > 0 {
            let message = format!("and {omitted} more");
            kept.push(Diagnostic::new(0, String::new(), message));
        }
        let errors = kept.into_iter().map(|Diagnostic { line, field, message, .. }| {
            let (file, line) = self.locate(line);
            ValidationError::new(file.to_owned(), line, field, message)
        });
        errors.collect()
    }

    /// Returns the name and text of each Compose file.
    pub fn compose_files(&self) -> Vec<(String, String)> {
        let sources = self.sources.iter().filter(|source| source.kind == FileKind::Compose);
        sources.map(|source| (source.name.clone(), source.text.to_string())).collect()
    }
}
