//! Emulates a container's process for the few shell commands that tests use. No real process runs:
//! a program produces its output instantly and then either exits or counts as running until it gets
//! a signal.

use std::collections::BTreeMap;

/// The files in a volume, as contents by path.
pub type Files = BTreeMap<String, String>;

/// An emulated command and the settings that it was started with.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Program {
    /// The container's entrypoint followed by its command.
    pub args: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// The emulated program's working directory.
    pub directory: String,
    /// The user that the container's create request asks to run as.
    pub user: String,
    /// True if the container has a memory limit.
    pub has_memory_limit: bool,
    /// The container's volume mounts, as container path and volume name.
    pub mounts: Vec<(String, String)>,
}

/// The output and exit of an emulated program.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RunResult {
    /// The emulated program's output in order, each piece with its stream number (1 for stdout, 2
    /// for stderr).
    pub written: Vec<(u8, String)>,
    /// How the emulated program exited, or `None` if it keeps running.
    pub end: Option<Termination>,
}

/// How an emulated program exits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Termination {
    /// The emulated program exited with this code.
    Exit(i64),
    /// The emulated program was killed for exceeding its memory limit.
    OutOfMemory,
}

/// The next step of an emulated program after it has run one statement.
enum Next {
    /// The emulated program continues with its next shell statement. The value is the exit code of
    /// the finished statement.
    Continue(i64),
    /// The emulated program keeps running without executing further shell statements.
    KeepRunning,
    /// The emulated program exits without executing further shell statements.
    Terminate(Termination),
}

/// The shell commands that the fake engine can emulate.
const COMMANDS: &[&str] = &[
    "cat", "echo", "exit", "httpd", "id", "printf", "pwd", "seq", "sh", "sleep", "tail", "trap",
    "true", "while",
];
/// An emulated `sleep` of at least this many seconds is treated as running forever. Shorter ones
/// return immediately.
const LONG_SLEEP_SECONDS: f64 = 10.0;

impl Program {
    /// Runs the emulated program from the beginning. Returns `None` if its command is unknown.
    pub fn start(&self, volumes: &mut BTreeMap<String, Files>) -> Option<RunResult> {
        let (env, args) = self.command();
        let program = Self { env, ..self.clone() };
        match args {
            [sh, option, line] if sh == "sh" && option == "-c" => {
                Some(program.run(&statements(line), volumes))
            }
            [command, ..] if COMMANDS.contains(&command.as_str()) => {
                Some(program.run(&[args.to_vec()], volumes))
            }
            _ => None,
        }
    }

    /// Runs the emulated program's trap handler for `signal`, which is named without `SIG`. Like
    /// PID 1 in a real container, the program ignores signals that it does not trap.
    pub fn signal(&self, signal: &str, volumes: &mut BTreeMap<String, Files>) -> RunResult {
        let line = self.args.last().map_or("", String::as_str);
        let traps = statements(line).into_iter().filter(|args| args[0] == "trap");
        let mut handlers = traps.filter(|args| args.get(2).is_some_and(|name| name == signal));
        match handlers.next() {
            Some(args) => {
                let run = self.run(&statements(&args[1]), volumes);
                let exits = statements(&args[1]).iter().any(|args| args[0] == "exit");
                let end = run.end.filter(|end| exits || *end == Termination::OutOfMemory);
                RunResult { end, ..run }
            }
            None => RunResult::default(),
        }
    }

    /// Resolves a leading `env NAME=VALUE ...`, and returns the resulting environment and the
    /// remaining arguments.
    fn command(&self) -> (BTreeMap<String, String>, &[String]) {
        let mut env = self.env.clone();
        let mut args = &self.args[..];
        if let Some(("env", rest)) = args.split_first().map(|(word, rest)| (word.as_str(), rest)) {
            args = rest;
            while let Some((name, value)) = args.first().and_then(|word| word.split_once('=')) {
                env.insert(name.to_owned(), value.to_owned());
                args = &args[1..];
            }
        }
        (env, args)
    }

    fn run(&self, statements: &[Vec<String>], volumes: &mut BTreeMap<String, Files>) -> RunResult {
        let mut written = Vec::new();
        let mut code = 0;
        for args in statements {
            match self.step(args, code, &mut written, volumes) {
                Next::Continue(next) => code = next,
                Next::KeepRunning => return RunResult { written, end: None },
                Next::Terminate(end) => return RunResult { written, end: Some(end) },
            }
        }
        RunResult { written, end: Some(Termination::Exit(code)) }
    }

    fn step(
        &self,
        args: &[String],
        last_exit_code: i64,
        written: &mut Vec<(u8, String)>,
        volumes: &mut BTreeMap<String, Files>,
    ) -> Next {
        let args: Vec<String> = args.iter().map(|word| self.expand(word)).collect();
        let (args, destination) = split_redirect(&args);
        let number = |at: usize| args.get(at).and_then(|word| word.parse::<f64>().ok());
        let text = match args[0] {
            "exit" => {
                return Next::Terminate(Termination::Exit(
                    args.get(1).map_or(last_exit_code, |word| word.parse().unwrap()),
                ));
            }
            "sleep" if number(1).is_some_and(|seconds| seconds < LONG_SLEEP_SECONDS) => {
                String::new()
            }
            "sleep" | "while" | "httpd" => return Next::KeepRunning,
            "tail" if self.has_memory_limit => return Next::Terminate(Termination::OutOfMemory),
            "tail" => return Next::KeepRunning,
            "true" | "trap" => String::new(),
            "echo" => args[1..].join(" ") + "\n",
            "printf" => args[1..].join(" "),
            "pwd" => format!("{}\n", self.directory),
            "id" => {
                let part = usize::from(args.get(1) == Some(&"-g"));
                format!("{}\n", self.user.split(':').nth(part).unwrap_or_default())
            }
            "seq" => {
                (1..=args[1].parse().unwrap()).map(|number: u32| format!("{number}\n")).collect()
            }
            "cat" => match self
                .resolve_volume_path(args[1], volumes)
                .and_then(|(files, name)| files.get(&name))
            {
                Some(text) => text.clone(),
                None => {
                    written.push((2, format!("cat: can't open '{}'\n", args[1])));
                    return Next::Continue(1);
                }
            },
            other => {
                written.push((2, format!("sh: {other}: not found\n")));
                return Next::Continue(127);
            }
        };
        match destination {
            Destination::Output(number) => written.extend(lines(number, &text)),
            Destination::File(path) => match self.resolve_volume_path(path, volumes) {
                Some((files, name)) => drop(files.insert(name, text)),
                None => return Next::Continue(1),
            },
        }
        Next::Continue(0)
    }

    /// Returns the files of the volume that contains `path`, and the path relative to that volume.
    fn resolve_volume_path<'a>(
        &self,
        path: &str,
        volumes: &'a mut BTreeMap<String, Files>,
    ) -> Option<(&'a mut Files, String)> {
        let mut inside = self.mounts.iter().filter_map(|(at, volume)| {
            Some((volume, path.strip_prefix(at.as_str())?.strip_prefix('/')?))
        });
        let (volume, name) = inside.next()?;
        Some((volumes.get_mut(volume)?, name.to_owned()))
    }

    /// Expands an argument of the form `$NAME` from the environment. Other arguments are returned
    /// unchanged.
    fn expand(&self, word: &str) -> String {
        match word.strip_prefix('$') {
            Some(name) => self.env.get(name).cloned().unwrap_or_default(),
            None => word.to_owned(),
        }
    }
}

/// Where an emulated shell command writes its output: a standard stream or a file.
enum Destination<'a> {
    Output(u8),
    File(&'a str),
}

fn split_redirect(args: &[String]) -> (Vec<&str>, Destination<'_>) {
    let mut args: Vec<&str> = args.iter().map(String::as_str).collect();
    if let [.., ">", path] = args[..] {
        args.truncate(args.len() - 2);
        return (args, Destination::File(path));
    }
    if args.last() == Some(&">&2") {
        args.pop();
        return (args, Destination::Output(2));
    }
    (args, Destination::Output(1))
}

/// Splits output into lines, because Docker stores logs line by line.
fn lines(output: u8, text: &str) -> impl Iterator<Item = (u8, String)> {
    text.split_inclusive('\n').map(move |line| (output, line.to_owned()))
}

/// Splits a shell command line into statements, and each statement into arguments. Quoted text
/// counts as one argument.
fn statements(line: &str) -> Vec<Vec<String>> {
    let mut all = vec![Vec::new()];
    let (mut word, mut quote) = (None::<String>, None);
    for c in line.chars().chain([';']) {
        match (c, quote) {
            (_, Some(end)) if c == end => quote = None,
            (_, Some(_)) => word.get_or_insert_default().push(c),
            ('\'' | '"', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (' ' | ';', None) => {
                let args = all.last_mut().expect("the statement list is never empty");
                args.extend(word.take());
                if c == ';' && !args.is_empty() {
                    all.push(Vec::new());
                }
            }
            (_, None) => word.get_or_insert_default().push(c),
        }
    }
    all.pop();
    all
}
