//! Runs commands in a Podman container by invoking conmon directly, bypassing Podman.
//!
//! Podman records every exec in its database, which writes about 200 KB to disk each time. The
//! command is actually run by conmon and the OCI runtime, and bargee can invoke them in the same
//! way as Podman does.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, ErrorKind, PipeReader, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Once;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use serde::Deserialize;
use serde_json::Value;

use crate::domain::ids::ContainerId;
use crate::domain::runtime::{EngineError, EngineErrorKind, EngineResult, Output};
use crate::engine::exec::{self, CALL, OutputPipes};
use crate::limits::ENGINE_STATE_LAG_MS;
use crate::os::cancel::Cancel;
use crate::os::{clock, random};

/// A command that runs in a Podman container under a conmon process started by the agent.
pub(crate) struct Exec {
    container: ContainerId,
    /// The exec command's PID on the host, or 0 if the command was not started.
    pid: u32,
    conmon: Child,
    sync_pipe: SyncPipe,
    outputs: OutputPipes,
    exit_code: Option<i32>,
    is_finished: bool,
    _pid_file: PidFile,
}

/// Starts `command` through conmon in the container whose main process is `pid`. Fails with
/// `Timeout` if the runtime does not start it in time.
///
/// Returns `None` if the caller must use Podman's API instead. That is the case if Podman is remote
/// or rootless, if it has privileges that the agent lacks, or if the command failed to start, so
/// that Podman can report the reason.
pub(crate) fn start(
    container: &ContainerId,
    pid: u32,
    command: &[String],
    timeout: Duration,
) -> EngineResult<Option<Exec>> {
    let Some(supervisor) = Supervisor::find(container, pid) else { return Ok(None) };
    supervisor.kill_orphaned_commands(container);
    let Ok(mut exec) = supervisor.run(container, command) else { return Ok(None) };
    match exec.sync_pipe.next(timeout) {
        Ok(Some(pid)) if pid > 0 => exec.pid = pid.unsigned_abs(),
        Ok(None) => return Err(exec::start_timeout(container)),
        _ => return Ok(None),
    }
    Ok(Some(exec))
}

/// The settings of the conmon process that supervises a container. Paths refer to conmon's view of
/// the file system.
struct Supervisor {
    program: String,
    runtime: String,
    /// The directory in which the OCI runtime stores container state.
    state_dir: PathBuf,
    /// The OCI bundle directory, which contains the container's `config.json`.
    bundle: PathBuf,
    /// An in-memory directory that belongs to the Podman container, where exec commands keep their
    /// PID files.
    run_dir: PathBuf,
}

impl Supervisor {
    fn find(container: &ContainerId, pid: u32) -> Option<Self> {
        // A rootless container can only be entered from Podman's user namespace.
        let parent = parent_pid(pid).filter(|_| nix::unistd::geteuid().is_root())?;
        // An exec command that the agent starts through conmon inherits the agent's capability
        // limits and seccomp filter. Proceed only if Podman's own conmon process for the container
        // has the same restrictions.
        if restrictions(parent)? != restrictions(std::process::id())? {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                log::warn!(
                    "the agent's privileges differ from Podman's, so health checks use Podman's \
                     API, which writes to disk for each check; if the agent runs under systemd, \
                     run install.sh again"
                );
            });
            return None;
        }
        let args = command_line(parent);
        let flag_value = |flag| args.iter().skip_while(|arg| *arg != flag).nth(1).cloned();
        if flag_value("-c")? != container.as_str() {
            return None;
        }
        let root = PathBuf::from(format!("/proc/{parent}/root"));
        let resolve = |path: &str| root.join(path.trim_start_matches('/'));
        let runtime = flag_value("-r")?;
        let state_dir = resolve("run").join(Path::new(&runtime).file_name()?);
        let run_dir = resolve(&flag_value("-p")?).parent()?.to_owned();
        let (program, bundle) = (args.first()?.clone(), resolve(&flag_value("-b")?));
        let is_known = state_dir.join(container.as_str()).is_dir();
        is_known.then_some(Self { program, runtime, state_dir, bundle, run_dir })
    }

    /// Kills the exec commands that are still running in the container because the agent process
    /// that started them was killed.
    fn kill_orphaned_commands(&self, container: &ContainerId) {
        let own_prefix = PidFile::prefix(std::process::id());
        for entry in fs::read_dir(&self.run_dir).into_iter().flatten().flatten() {
            let name = entry.file_name().into_string().unwrap_or_default();
            if !name.starts_with(PidFile::PREFIX) || name.starts_with(&own_prefix) {
                continue;
            }
            let pid = fs::read_to_string(entry.path()).ok().and_then(|pid| pid.parse().ok());
            // An orphaned exec command's PID may have been reused, so check that the process's
            // parent is the conmon that uses the PID file.
            let uses_file = |parent| command_line(parent).iter().any(|arg| arg.ends_with(&name));
            let is_orphan = |pid: &u32| parent_pid(*pid).is_some_and(uses_file);
            // Keep the orphaned command's PID file if killing it fails, so that the next exec tries
            // again.
            if pid.filter(is_orphan).is_none_or(|pid| exec::kill_session(container, pid).is_ok()) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    fn run(&self, container: &ContainerId, command: &[String]) -> io::Result<Exec> {
        let mut config: Value =
            serde_json::from_slice(&fs::read(self.bundle.join("config.json"))?)?;
        let process = config.get_mut("process").and_then(Value::as_object_mut);
        let process = process.ok_or(ErrorKind::InvalidData)?;
        process.insert("args".to_owned(), command.into());
        process.insert("terminal".to_owned(), false.into());
        let pid_file = PidFile::new(&self.run_dir)?;
        let spec = pid_file.0.with_extension("json");
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&spec)?;
        file.write_all(&serde_json::to_vec(process)?)?;
        let (sync_reader, sync_writer) = io::pipe()?;
        // Let conmon inherit the pipe on which it reports the command's PID and exit code. Any
        // other child spawned at this moment inherits it too, which is harmless.
        fcntl(&sync_writer, FcntlArg::F_SETFD(FdFlag::empty()))?;
        let mut conmon = Command::new(&self.program)
            .args(["--api-version", "1", "--sync", "--log-path", "passthrough", "--exec"])
            .args(["--cid", container.as_str(), "--cuuid", container.as_str()])
            .args(["--runtime", &self.runtime, "--runtime-arg", "--root", "--runtime-arg"])
            .arg(&self.state_dir)
            .arg("--exec-process-spec")
            .arg(&spec)
            .arg("--container-pidfile")
            .arg(&pid_file.0)
            .env_clear()
            .env("_OCI_SYNCPIPE", sync_writer.as_raw_fd().to_string())
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let pipes = [
            conmon.stdout.take().map(|pipe| File::from(OwnedFd::from(pipe))),
            conmon.stderr.take().map(|pipe| File::from(OwnedFd::from(pipe))),
        ];
        Ok(Exec {
            container: container.clone(),
            pid: 0,
            conmon,
            sync_pipe: SyncPipe(BufReader::new(sync_reader)),
            outputs: OutputPipes(pipes),
            exit_code: None,
            is_finished: false,
            _pid_file: pid_file,
        })
    }
}

/// The file in which the OCI runtime writes the PID of an exec command, removed on drop. Its name
/// contains the agent's PID.
struct PidFile(PathBuf);

impl PidFile {
    const PREFIX: &str = "bargee-";

    fn prefix(agent_pid: u32) -> String {
        format!("{}{agent_pid}-", Self::PREFIX)
    }

    fn new(dir: &Path) -> io::Result<Self> {
        let name = format!("{}{:016x}", Self::prefix(std::process::id()), random::number()?);
        Ok(Self(dir.join(name)))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // Ignore errors: the exec's PID file and process spec are in memory, and are removed with
        // the container at the latest.
        let _ = fs::remove_file(self.0.with_extension("json"));
        let _ = fs::remove_file(&self.0);
    }
}

/// The pipe on which conmon reports first the command's PID and then its exit code. A negative
/// number means failure.
struct SyncPipe(BufReader<PipeReader>);

impl SyncPipe {
    /// Returns the next number that conmon reports, first the command's PID and then its exit code,
    /// or `None` if none arrives within `wait`.
    fn next(&mut self, wait: Duration) -> io::Result<Option<i32>> {
        #[derive(Deserialize)]
        struct Line {
            data: i32,
        }
        if self.0.buffer().is_empty() {
            let mut fds = [PollFd::new(self.0.get_ref().as_fd(), PollFlags::POLLIN)];
            match poll(&mut fds, PollTimeout::try_from(wait).unwrap_or(PollTimeout::MAX)) {
                Ok(0) | Err(Errno::EINTR) => return Ok(None),
                other => other?,
            };
        }
        // conmon writes each status line (the exec command's PID or exit code) in one piece, so
        // reading a whole line does not block.
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(Some(serde_json::from_str::<Line>(&line)?.data))
    }
}

impl exec::Exec for Exec {
    fn next(&mut self, wait: Duration) -> EngineResult<Option<Output>> {
        let io_error = |error: io::Error| {
            let message = format!("failed to read from conmon: {error}");
            EngineError::new(EngineErrorKind::Transient, CALL, self.container.as_str(), message)
        };
        let deadline_ms = clock::boot_ms_after(wait);
        if self.exit_code.is_none() {
            let read = self.outputs.read(wait).map_err(io_error)?;
            if read.is_some() {
                return Ok(read);
            }
            // Check for the exit code even if the output is still open, because a background
            // process of the command may keep it open.
            let remaining_ms = deadline_ms.saturating_sub(clock::boot_ms());
            self.exit_code =
                self.sync_pipe.next(Duration::from_millis(remaining_ms)).map_err(io_error)?;
        }
        let Some(code) = self.exit_code else { return Ok(None) };
        // The exec command may have written more output just before it exited.
        let read = self.outputs.read(Duration::ZERO).map_err(io_error)?;
        self.is_finished = read.is_none();
        Ok(read.or(Some(Output::Exited(code))))
    }

    fn wait_until_ready(&mut self, cancel: &Cancel, timeout: Duration) {
        self.outputs.wait_readable(self.sync_pipe.0.get_ref().as_fd(), cancel, timeout);
    }

    fn kill(&mut self) -> EngineResult<()> {
        if !self.is_finished && self.pid != 0 {
            exec::kill_session(&self.container, self.pid)?;
            // Give conmon time to notice that the command has exited.
            let _ = self.sync_pipe.next(Duration::from_millis(ENGINE_STATE_LAG_MS));
        }
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for Exec {
    fn drop(&mut self) {
        // Ignore errors from killing the exec command: a caller that needs the result calls `kill`
        // before dropping it.
        let _ = exec::Exec::kill(self);
        let _ = self.conmon.kill();
        let _ = self.conmon.wait();
    }
}

fn parent_pid(pid: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}

/// Returns the capability bounding set, `no_new_privs` flag and seccomp state of a process. Its
/// children inherit these restrictions.
fn restrictions(pid: u32) -> Option<Vec<String>> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let is_restriction =
        |line: &&str| ["CapBnd", "NoNewPrivs", "Seccomp"].iter().any(|key| line.starts_with(key));
    Some(status.lines().filter(is_restriction).map(str::to_owned).collect())
}

/// Returns the command-line arguments of a process.
fn command_line(pid: u32) -> Vec<String> {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line.split(|byte| *byte == 0).map(|arg| String::from_utf8_lossy(arg).into_owned()).collect()
}
