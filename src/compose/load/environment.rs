//! Reads a Compose project's env files, and resolves the environment variables, labels, secrets and
//! configs that take their values from those files or from the project's variables.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::merge::merge;
use super::{ClusterSecrets, Loaded, Loader, Scope, Variables, tree};
use crate::compose::source_map::{FileKind, Source};
use crate::util::dotenv;
use crate::util::interpolate::Lookup;
use crate::yaml::{Entry, Node, Value};

/// The syntax of an env file.
#[derive(Clone, Copy)]
enum Format {
    /// Quotes, comments and variables are interpreted.
    Dotenv,
    /// Everything after the first `=` of a line is the value.
    Raw,
}

impl Loader<'_> {
    /// Returns the variables for `${NAME}` substitution in a Compose project. They are read from
    /// `env_files`, or from `.env` in the project directory if that list is empty. Variables
    /// inherited from the environment or an including project (`scope.variables`) take precedence.
    /// File errors are reported at the YAML node `reference`.
    pub(super) fn project_variables(
        &mut self,
        env_files: &[PathBuf],
        scope: Scope<'_>,
        reference: &Node,
    ) -> Option<Variables> {
        let (default, is_optional) = ([scope.directory.join(".env")], env_files.is_empty());
        let lookup = |name: &str| scope.variables.get(name).cloned();
        let mut variables = Variables::new();
        for path in if is_optional { default.as_slice() } else { env_files } {
            // A directory named `.env` is usually a Python virtual environment.
            let absent = [ErrorKind::NotFound, ErrorKind::IsADirectory];
            match self.read(path, FileKind::Env) {
                Ok(source) => {
                    self.parse_env_file(
                        &source,
                        Format::Dotenv,
                        &lookup,
                        &mut variables,
                        reference,
                    )?;
                }
                Err(error) if is_optional && absent.contains(&error.kind()) => {}
                Err(error) => return self.unreadable(reference, path, &error),
            }
        }
        self.add_size(bytes(scope.variables), reference)?;
        variables.extend(scope.variables.clone());
        Some(variables)
    }

    /// Parses an env file and adds its variables to `variables`. `reference` is the YAML node that
    /// names the file, for error messages.
    fn parse_env_file(
        &mut self,
        source: &Source,
        format: Format,
        lookup: Lookup<'_>,
        variables: &mut Variables,
        reference: &Node,
    ) -> Option<()> {
        let parsed = match format {
            Format::Dotenv => dotenv::parse_into(&source.text, lookup, variables),
            Format::Raw => dotenv::parse_raw(&source.text, lookup).map(|more| {
                variables.extend(more);
                Vec::new()
            }),
        };
        let lines_with_unset_variables = parsed
            .map_err(|error| {
                self.errors.add(source.offset + error.line, String::new, error.message)
            })
            .ok()?;
        for line in lines_with_unset_variables {
            let message = "the value refers to a variable that is not set; using an empty string \
                           (put the value in single quotes to keep a $ sign)";
            self.warnings.add(source.offset + line, String::new, message);
        }
        self.add_size(source.text.len() + bytes(variables), reference)
    }

    /// Fills in values from the project's variables: for `environment` entries without a value, and
    /// for secrets and configs with `environment: NAME`. An entry is unchanged if its variable is
    /// unset.
    pub(super) fn inherit_variables(
        &mut self,
        root: &mut Node,
        variables: &Variables,
    ) -> Option<()> {
        for service in tree::children_mut(root, "services") {
            let Some(environment) = tree::get_mut(service, "environment") else { continue };
            for entry in tree::entries_mut(environment) {
                if let Some(value) =
                    variables.get(&entry.key).filter(|_| tree::is_null(&entry.value))
                {
                    self.add_size(value.len(), &entry.value)?;
                    Rc::make_mut(&mut entry.value).value = tree::string(value);
                }
            }
        }
        for section in ["secrets", "configs"] {
            for resource in tree::children_mut(root, section) {
                let name = tree::get_text(resource, "environment");
                if let Some(value) = name.and_then(|name| variables.get(name))
                    && let Some(name) = tree::take(resource, "environment")
                {
                    self.add_size(value.len(), &name)?;
                    tree::set(resource, "content", tree::derived(&name, tree::string(value)));
                }
            }
        }
        Some(())
    }

    /// Moves the contents of each service's `env_file` and `label_file` to its `environment` and
    /// `labels`, and removes the environment variables that have no value. For a cluster, env files
    /// and the files of secrets go to [`Loaded::secrets`] instead.
    pub fn resolve_environment(&mut self, mut loaded: Loaded) -> Option<Loaded> {
        let mut env_files = BTreeMap::new();
        let services = tree::get_mut(&mut loaded.root, "services");
        for entry in services.into_iter().flat_map(tree::entries_mut) {
            let service = Rc::make_mut(&mut entry.value);
            if self.is_cluster {
                let text = self.take_env_files(service, &loaded.variables);
                env_files.extend(text.map(|text| (entry.key.clone(), text)));
            } else {
                self.merge_files(service, "env_file", "environment", &loaded.variables);
            }
            self.merge_files(service, "label_file", "labels", &Variables::new());
            if let Some(environment) = tree::get_mut(service, "environment") {
                tree::retain(environment, |entry| !tree::is_null(&entry.value));
            }
            for label in tree::children_mut(service, "labels") {
                if tree::is_null(label) {
                    label.value = tree::string("");
                }
            }
        }
        for section in ["secrets", "configs"] {
            self.remove_unset_resources(&mut loaded.root, section);
        }
        if self.is_cluster {
            let files = self.read_secret_files(&loaded.root);
            loaded.secrets = Some(ClusterSecrets { files, env_files });
        }
        self.errors.is_empty().then_some(loaded)
    }

    /// Removes a service's `env_file`, and returns the variables that its `environment` does not
    /// override as one env file. Returns `None` if there are none.
    fn take_env_files(&mut self, service: &mut Node, project: &Variables) -> Option<String> {
        let files = tree::take(service, "env_file")?;
        let own = tree::get(service, "environment").map_or(&[][..], |own| tree::entries(own));
        let mut variables = self.read_env_files(&files, own, project)?;
        for entry in own {
            variables.remove(&entry.key);
        }
        let Some(text) = dotenv::render(&variables) else {
            let message =
                "in a cluster, a variable's name may only have letters, digits, _, . and -";
            return self.reject(&files, message);
        };
        (!text.is_empty()).then_some(text)
    }

    /// Returns the contents of the `file` of each secret that a service uses.
    fn read_secret_files(&mut self, root: &Node) -> BTreeMap<String, Vec<u8>> {
        let read = |name: String| {
            let file = tree::get(tree::get(tree::get(root, "secrets")?, &name)?, "file")?;
            let path = Path::new(tree::text(file)?);
            match (self.read_file)(path) {
                Ok(bytes) => self.add_size(bytes.len(), file).map(|()| (name, bytes)),
                Err(error) => self.unreadable(file, path, &error),
            }
        };
        used_resources(root, "secrets").into_iter().filter_map(read).collect()
    }

    /// Merges a service's `env_file` into its `environment`, or its `label_file` into its `labels`,
    /// as selected by `files_key` and `key`. Values in the Compose file override those from the
    /// files.
    fn merge_files(
        &mut self,
        service: &mut Node,
        files_key: &str,
        key: &str,
        project_variables: &Variables,
    ) -> Option<()> {
        let Some(files) = tree::take(service, files_key) else { return Some(()) };
        let own = tree::get(service, key).cloned();
        let own_entries = own.as_deref().map_or(&[][..], tree::entries);
        let variables = self.read_env_files(&files, own_entries, project_variables)?;
        let entries = variables
            .into_iter()
            .map(|(name, value)| tree::entry(&name, tree::derived(&files, tree::string(value))));
        let mut merged = tree::derived(&files, Value::Mapping(entries.collect()));
        self.add_size(tree::total_bytes(&merged), &files)?;
        if let Some(own) = own {
            merged = merge(merged, Rc::unwrap_or_clone(own), &["services", "", key]);
        }
        tree::set(service, key, merged);
        Some(())
    }

    /// Returns the variables in the list of env files `files`. They can refer to the project's
    /// variables, and to the values in `own`, which the Compose file sets.
    fn read_env_files(
        &mut self,
        files: &Rc<Node>,
        own: &[Entry],
        project_variables: &Variables,
    ) -> Option<Variables> {
        let own_values: Variables = own
            .iter()
            .filter_map(|entry| Some((entry.key.clone(), tree::text(&entry.value)?.to_owned())))
            .collect();
        let lookup = |name: &str| project_variables.get(name).or(own_values.get(name)).cloned();
        let mut variables = Variables::new();
        for item in tree::items(files) {
            self.check_keys(item, &["path", "required", "format"]);
            let Some(path) = tree::text(item).or(tree::get_text(item, "path")).map(Path::new)
            else {
                return self.mismatch(item, "a path, or a mapping with the key path");
            };
            let format = match tree::get(item, "format") {
                None => Format::Dotenv,
                Some(format) if tree::text(format) == Some("raw") => Format::Raw,
                Some(format) => return self.mismatch(format, "raw"),
            };
            match self.read(path, FileKind::Env) {
                Ok(source) => {
                    self.parse_env_file(&source, format, &lookup, &mut variables, item)?
                }
                Err(error) if error.kind() == ErrorKind::NotFound && !tree::is_required(item) => {}
                Err(error) => return self.unreadable(item, path, &error),
            }
        }
        Some(variables)
    }

    /// Removes the secrets or configs whose `environment` variable is not set. Reports an error for
    /// each one that a service uses.
    fn remove_unset_resources(&mut self, root: &mut Node, section: &str) {
        let used = used_resources(root, section);
        let Some(resources) = tree::get_mut(root, section) else { return };
        tree::retain(resources, |resource| {
            let Some(name) = tree::get(&resource.value, "environment") else { return true };
            if used.contains(&resource.key) {
                self.report(name, format!("the variable {} is not set", name.describe()));
            }
            false
        });
    }
}

/// Returns the keys of the top-level secrets or configs that a service refers to.
fn used_resources(root: &Node, section: &str) -> BTreeSet<String> {
    let services = tree::get(root, "services").into_iter().flat_map(|all| tree::entries(all));
    services
        .filter_map(|service| tree::get(&service.value, section))
        .flat_map(tree::items)
        .filter_map(|item| tree::text(item).or(tree::get_text(item, "source")))
        .map(str::to_owned)
        .collect()
}

fn bytes(variables: &Variables) -> usize {
    variables.iter().map(|(name, value)| name.len() + value.len()).sum()
}
