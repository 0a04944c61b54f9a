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
}

/// One file of a Compose project.
#[derive(Clone, Debug)]
pub struct Source {
    name: String,
    kind: FileKind,
    pub text: Arc<str>,
    /// The number to add to a line number in this file to get the project-wide line number.
    pub offset: usize,
}

/// The files of a Compose project, in the order in which they were read.
#[derive(Debug, Default)]
pub struct SourceMap {
    sources: Vec<Source>,
}

impl SourceMap {
    /// Adds a file and assigns it a range of project-wide line numbers.
    pub fn add(&mut self, name: &str, kind: FileKind, text: &str) -> Source {
        // A file has at most one line per byte. The margin covers line 0, which means the whole
        // file, and the lines that the YAML parser reports for the end of the file.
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
        // A value that several services inherit is reported once for each service.
        kept.dedup();
        if omitted > 0 {
            let message = format!("and {omitted} more");
            kept.push(Diagnostic { line: 0, field: String::new(), message });
        }
        let errors = kept.into_iter().map(|Diagnostic { line, field, message }| {
            let (file, line) = self.locate(line);
            ValidationError { file: file.to_owned(), line, field, message }
        });
        errors.collect()
    }

    /// Returns the name and text of each Compose file.
    pub fn compose_files(&self) -> Vec<(String, String)> {
        let sources = self.sources.iter().filter(|source| source.kind == FileKind::Compose);
        sources.map(|source| (source.name.clone(), source.text.to_string())).collect()
    }
}
