//! A made-up agent: what it answers is set by the test, what it was asked is kept.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bargee::api::access::{Access, Rights};
use bargee::api::backend::{
    ApplyOptions, AskError, Backend, Entries, Feed, Held, Identity, LogPart, ManifestFile, Pruned,
    Running, Usage,
};
use bargee::api::metrics::Figures;
use bargee::api::{self, Server, Setup};
use bargee::domain::effect::{Applied, AppliedRegistry};
use bargee::domain::errand::Errand;
use bargee::domain::event::{Request, Verb};
use bargee::domain::fault::{Fault, FaultKind};
use bargee::domain::intent::Entry;
use bargee::domain::machine::capacity::Capacity;
use bargee::domain::names::{ContainerId, Uid};
use bargee::domain::observed::EngineInfo;
use bargee::domain::output::{Attach, Logged, Output};
use bargee::domain::stock::{StoredImage, StoredVolume};
use bargee::domain::time::{Now, Tick};
use bargee::domain::view::{Status, Task, TaskId, TaskState, Transition, View};
use bargee::os::cancel::Cancel;
use crossbeam_channel::Receiver;
use parking_lot::{Condvar, Mutex};

mod views;

pub use views::{stopped, transition, view};

/// Both clocks of the fake stand still.
pub const NOW: Now = Now { tick: Tick(100_000), wall_ms: 1_796_040_184_000 };

/// The made-up agent.
pub struct Fake {
    identity: Identity,
    state: Mutex<Inner>,
    news: Condvar,
}

/// What it answers, and what it was asked.
#[derive(Default)]
pub struct Inner {
    pub views: Vec<Arc<View>>,
    pub status: Status,
    /// Answers to `apply`, the next one first; none left: the last one counts on.
    pub applies: VecDeque<Result<Vec<Applied>, AskError>>,
    /// Files of every apply, and what it was to do beside.
    pub applied: Vec<(Vec<ManifestFile>, ApplyOptions)>,
    /// What was run, and under which id; answered like an apply.
    pub runs: Vec<(Vec<ManifestFile>, Errand, Option<u128>)>,
    /// What each look at the output of a container reads, in frames, the next one first.
    pub outputs: VecDeque<Vec<u8>>,
    /// So many of these looks are refused first.
    pub refused_outputs: u32,
    /// Set: the answer to every verb.
    pub refuse_verbs: Option<AskError>,
    /// Verbs that were accepted.
    pub verbs: Vec<(String, Verb)>,
    /// Those of them that were for all that depend on the workload, too.
    pub cascades: Vec<Verb>,
    /// How each task stands, look by look; the last one stays.
    pub tasks: BTreeMap<u64, VecDeque<TaskState>>,
    /// Message of every task.
    pub task_message: String,
    pub transitions: Vec<Arc<Transition>>,
    pub journal: Vec<Arc<Entry>>,
    /// Set: the answer to every journal and adopt request.
    pub refuse_acts: Option<AskError>,
    /// Journal and adopt requests that were carried out.
    pub acts: Vec<Request>,
    pub images: Vec<Held<StoredImage>>,
    pub volumes: Vec<Held<StoredVolume>>,
    /// Set: the answer to every removal of an image or a volume.
    pub refuse_removals: Option<AskError>,
    /// Images and volumes that were removed.
    pub removed: Vec<String>,
    /// What every prune comes to.
    pub pruned: Pruned,
    /// Whether each of them was a dry run.
    pub prunes: Vec<bool>,
    /// How the pull of an image stands, look by look; the last one stays.
    pub pull_looks: VecDeque<Task>,
    /// Images that were to be pulled.
    pub pulled: Vec<String>,
    /// Bytes of each archive; one of nothing is refused at once.
    pub loaded: Vec<usize>,
    /// The log: what is sent through it is read, until the sender is gone. An empty piece
    /// breaks it off.
    pub log: Option<Receiver<Vec<u8>>>,
    /// Without that: times and lines of each container that is there.
    pub kept: BTreeMap<String, Vec<(u64, String)>>,
    /// Followed, those break off after their last line.
    pub logs_break: bool,
    /// Arguments of every `logs`.
    pub logs: Vec<(String, bool, Option<u64>)>,
    /// What the next command does; `None`: its container has ended.
    pub command: Option<Receiver<Result<Output, Fault>>>,
    /// Arguments of every `exec`.
    pub commands: Vec<(String, Vec<String>)>,
    /// So many times `transitions` ends without any, as after a quiet time.
    pub quiet_times: usize,
    pub stopping: bool,
    /// Panic when the workloads are asked for.
    pub panics: bool,
}

impl Inner {
    fn next_apply(&mut self) -> Result<Vec<Applied>, AskError> {
        let last = self.applies.len() < 2;
        let answer = if last { self.applies.front().cloned() } else { self.applies.pop_front() };
        answer.unwrap_or_else(|| Ok(Vec::new()))
    }
}

impl Fake {
    pub fn new() -> Arc<Self> {
        let identity = Identity {
            node: "gate-1".into(),
            store_id: "5707e".into(),
            version: "9.9.9",
            token: TOKEN.into(),
            capacity: Capacity { cpus: vec![0, 1, 2, 3], memory_bytes: 400 << 20 },
        };
        let status = Status {
            engine_up: true,
            engine: EngineInfo {
                name: "docker".into(),
                version: "20.10.24".into(),
                api_version: "1.41".into(),
                ..EngineInfo::default()
            },
            stream_up: true,
            listed: true,
            ..Status::default()
        };
        let kept = [("c-web".to_owned(), Vec::new())].into();
        let state = Mutex::new(Inner { status, kept, ..Inner::default() });
        Arc::new(Self { identity, state, news: Condvar::new() })
    }

    /// Changes what it answers.
    pub fn set<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let changed = change(&mut self.state.lock());
        self.news.notify_all();
        changed
    }

    /// Adds workloads.
    pub fn with(self: Arc<Self>, views: impl IntoIterator<Item = View>) -> Arc<Self> {
        self.set(|inner| inner.views.extend(views.into_iter().map(Arc::new)));
        self
    }
}

impl Fake {
    fn remove(&self, kind: &str, name: &str) -> Result<String, AskError> {
        let mut inner = self.state.lock();
        if let Some(error) = &inner.refuse_removals {
            return Err(error.clone());
        }
        let what = format!("{kind} {name}");
        inner.removed.push(what.clone());
        Ok(format!("{what} was removed"))
    }
}

impl Backend for Fake {
    fn limit(
        &self,
        uid: &Uid,
        of: u64,
        manifest: &ManifestFile,
    ) -> Result<(Vec<Applied>, u64), AskError> {
        let options =
            ApplyOptions { dry_run: false, prune: false, start: false, overcommit: false };
        let (applied, _, revision) = self.apply(std::slice::from_ref(manifest), options)?;
        assert!(applied.iter().all(|one| one.uid == *uid && one.generation >= of));
        Ok((applied, revision))
    }

    fn workloads(&self) -> Vec<Arc<View>> {
        let inner = self.state.lock();
        assert!(!inner.panics, "the test wants a panic");
        inner.views.clone()
    }

    fn workload(&self, uid: &Uid) -> Option<Arc<View>> {
        self.workloads().into_iter().find(|view| view.uid == *uid)
    }

    fn usage(&self, uid: &Uid) -> Option<Usage> {
        // Only the one that the tests call the first was sampled.
        let sampled = uid.as_str().starts_with("11111111");
        sampled.then_some(Usage {
            cpu_percent: Some(12.345_678),
            cpu_seconds: Some(1.5),
            memory_bytes: Some(3 << 20),
        })
    }

    fn revision(&self) -> u64 {
        42
    }

    fn status(&self) -> Arc<Status> {
        Arc::new(self.state.lock().status.clone())
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        let mut inner = self.state.lock();
        if id == PULL {
            let is_last = inner.pull_looks.len() == 1;
            let looks = &mut inner.pull_looks;
            let look = if is_last { looks.front().cloned() } else { looks.pop_front() };
            return look.map(Arc::new);
        }
        let message = inner.task_message.clone();
        let (uid, verb) = inner.verbs.get(usize::try_from(id.0).ok()?.checked_sub(1)?)?.clone();
        let key = inner
            .views
            .iter()
            .find(|view| view.uid.as_str() == uid)
            .map_or_else(String::new, |view| view.declared.key.to_string());
        let states = inner.tasks.get_mut(&id.0)?;
        let state = if states.len() > 1 { states.pop_front()? } else { *states.front()? };
        let verb = verb.as_str();
        let uid = Some(Uid::new(uid));
        let (progress, trouble) = (None, None);
        Some(Arc::new(Task { id, verb, uid, key, state, message, progress, trouble }))
    }

    fn apply(
        &self,
        files: &[ManifestFile],
        options: ApplyOptions,
    ) -> Result<(Vec<Applied>, Vec<AppliedRegistry>, u64), AskError> {
        let mut inner = self.state.lock();
        inner.applied.push((files.to_vec(), options));
        inner.next_apply().map(|applied| (applied, Vec::new(), 43))
    }

    fn run(
        &self,
        files: &[ManifestFile],
        errand: Errand,
        id: Option<u128>,
    ) -> Result<(Vec<Applied>, u64), AskError> {
        let mut inner = self.state.lock();
        inner.runs.push((files.to_vec(), errand, id));
        inner.next_apply().map(|applied| (applied, 43))
    }

    fn verb(&self, uid: &Uid, verb: Verb) -> Result<(TaskId, u64), AskError> {
        let mut inner = self.state.lock();
        if let Some(error) = &inner.refuse_verbs {
            return Err(error.clone());
        }
        inner.verbs.push((uid.as_str().to_owned(), verb));
        let id = inner.verbs.len() as u64;
        inner.tasks.entry(id).or_insert_with(|| [TaskState::Done].into());
        Ok((TaskId(id), 44))
    }

    fn cascade(&self, uid: &Uid, verb: Verb) -> Result<(TaskId, u64), AskError> {
        let accepted = self.verb(uid, verb.clone())?;
        self.set(|inner| inner.cascades.push(verb));
        Ok(accepted)
    }

    fn journal(&self) -> Vec<Arc<Entry>> {
        self.state.lock().journal.clone()
    }

    fn damaged_rows(&self) -> Result<Vec<Uid>, AskError> {
        Ok(Vec::new())
    }

    fn act(&self, request: Request) -> Result<String, AskError> {
        let mut inner = self.state.lock();
        if let Some(error) = &inner.refuse_acts {
            return Err(error.clone());
        }
        inner.acts.push(request);
        Ok(format!("act {} was carried out", inner.acts.len()))
    }

    fn images(&self) -> Result<Vec<Held<StoredImage>>, AskError> {
        Ok(self.state.lock().images.clone())
    }

    fn volumes(&self) -> Result<Vec<Held<StoredVolume>>, AskError> {
        Ok(self.state.lock().volumes.clone())
    }

    fn remove_image(&self, name: &str) -> Result<String, AskError> {
        self.remove("image", name)
    }

    fn prune_images(&self, dry_run: bool) -> Result<Pruned, AskError> {
        let mut inner = self.state.lock();
        inner.prunes.push(dry_run);
        Ok(inner.pruned.clone())
    }

    fn pull_image(&self, image: &str) -> Result<(TaskId, u64), AskError> {
        self.state.lock().pulled.push(image.to_owned());
        Ok((PULL, 45))
    }

    fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<StoredImage>, AskError> {
        let refuse = |why: String| Fault::new(FaultKind::Refused, "load images", "", why);
        let mut first = [0; 4];
        archive.read_exact(&mut first).map_err(|error| refuse(error.to_string()))?;
        if &first == b"junk" {
            return Err(refuse("it is no archive".into()).into());
        }
        // Whoever takes an archive apart may ask for nothing, which ends nothing.
        assert_eq!(archive.read(&mut []).unwrap(), 0);
        let rest = io::copy(archive, &mut io::sink()).map_err(|error| refuse(error.to_string()))?;
        let mut inner = self.state.lock();
        inner.loaded.push(usize::try_from(rest).unwrap() + first.len());
        Ok(inner.images.iter().map(|held| held.item.clone()).collect())
    }

    fn remove_volume(&self, name: &str) -> Result<String, AskError> {
        self.remove("volume", name)
    }

    fn logs(
        &self,
        container: &ContainerId,
        part: LogPart,
        over: &Cancel,
    ) -> Result<Entries, Fault> {
        let mut inner = self.state.lock();
        inner.logs.push((container.to_string(), part.follow, part.tail));
        if let Some(pieces) = inner.log.clone() {
            let (end, ended) = crossbeam_channel::bounded::<()>(0);
            over.begin(move || drop(end));
            let next = move || {
                crossbeam_channel::select! {
                    recv(pieces) -> piece => piece.ok(),
                    recv(ended) -> _ => Some(Vec::new()),
                }
            };
            let entry = |piece: Vec<u8>| match piece.is_empty() {
                true => Err(io::Error::other("the engine went away")),
                false => Ok(Logged::Text(0, piece)),
            };
            return Ok(Box::new(std::iter::from_fn(next).map(entry)));
        }
        let gone = || {
            Fault::new(FaultKind::NoContainer, "read the log of", container.as_str(), "it is gone")
        };
        let lines = inner.kept.get(container.as_str()).ok_or_else(gone)?.clone();
        let skip = part.tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        let lines =
            lines.into_iter().skip(skip).map(|(at, text)| Ok(Logged::Text(at, text.into())));
        let breaks = inner.logs_break && part.follow;
        Ok(Box::new(lines.chain(breaks.then(|| Err(io::Error::other("the engine went away"))))))
    }

    fn output(&self, _: &ContainerId, _: bool, _: &Cancel) -> Result<Box<dyn Read + Send>, Fault> {
        let mut inner = self.state.lock();
        if let Some(left) = inner.refused_outputs.checked_sub(1) {
            inner.refused_outputs = left;
            return Err(Fault::new(FaultKind::Trouble, "read the log of", "c-job", "not now"));
        }
        let frames = inner.outputs.pop_front().unwrap_or_default();
        Ok(Box::new(io::Cursor::new(frames)))
    }

    fn exec(
        &self,
        container: &ContainerId,
        command: &[String],
        _: Attach,
    ) -> Result<(Running, Option<Feed>), Fault> {
        let mut inner = self.state.lock();
        inner.commands.push((container.to_string(), command.to_vec()));
        let idle = || Fault::new(FaultKind::Conflict, "run a command in", "c-web", "it has ended");
        let does = inner.command.clone().ok_or_else(idle)?;
        // All that is not said for so long is silence.
        Ok((Box::new(move |wait| does.recv_timeout(wait).ok().transpose()), None))
    }

    fn last_transition(&self) -> u64 {
        self.state.lock().transitions.len() as u64
    }

    fn figures(&self) -> Figures {
        let mut figures = Figures::default();
        figures.steps.add(50);
        figures
    }

    fn rotate_token(&self, rights: Rights) -> Result<String, AskError> {
        Ok(format!("new-{}", rights.as_str()))
    }

    fn transitions(&self, since: u64, wait: Duration) -> Vec<(u64, Arc<Transition>)> {
        let mut inner = self.state.lock();
        let news = |inner: &Inner| {
            let numbered = (1..).zip(inner.transitions.iter().cloned());
            numbered.filter(|(seq, _)| *seq > since).collect::<Vec<_>>()
        };
        if let Some(left) = inner.quiet_times.checked_sub(1) {
            inner.quiet_times = left;
            return Vec::new();
        }
        let quiet = |inner: &mut Inner| news(inner).is_empty() && !inner.stopping;
        self.news.wait_while_for(&mut inner, quiet, wait);
        if inner.stopping { Vec::new() } else { news(&inner) }
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        vec![("node", "gate-1".into()), ("engine", "docker".into())]
    }

    fn now(&self) -> Now {
        NOW
    }

    fn stopping(&self) -> bool {
        self.state.lock().stopping
    }
}

/// The fake, served.
pub struct Served {
    pub fake: Arc<Fake>,
    pub socket: PathBuf,
    pub address: SocketAddr,
    pub access: Arc<Access>,
    server: Option<Server>,
    /// Removed with everything in it at the end.
    _directory: tempfile::TempDir,
}

/// Serves `fake` on a socket and a port of its own.
pub fn serve(fake: Arc<Fake>) -> Served {
    serve_with(fake, Vec::new())
}

/// The same, with what is `public` over TCP.
pub fn serve_with(fake: Arc<Fake>, public: Vec<&'static str>) -> Served {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("bargee.sock");
    let (local, network) =
        (UnixListener::bind(&socket).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = network.local_addr().unwrap();
    let access = Arc::new(Access::new(vec!["gate.example".to_owned()], public));
    access.set_tokens(Rights::Full, &[FULL.to_owned()]);
    access.set_tokens(Rights::Read, &[READ.to_owned()]);
    let private = directory.path().to_owned();
    let setup =
        Setup { local, network: Some(network), private, access: access.clone(), debug: false };
    let server = api::serve(setup, Arc::clone(&fake) as Arc<dyn Backend>).unwrap();
    Served { fake, socket, address, access, server: Some(server), _directory: directory }
}

impl Served {
    /// Stops as the agent does: streams first.
    pub fn stop(&mut self) {
        self.fake.set(|inner| inner.stopping = true);
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The token that may do all.
pub const FULL: &str = "may-do-all";
/// The one that may read.
pub const READ: &str = "may-only-read";
/// The task of every pull of an image.
pub const PULL: TaskId = TaskId(1_000);
/// The token of the fake's process.
pub const TOKEN: &str = "70c3";
/// Uid of the workload that most tests use.
pub const WEB: &str = "11111111-0000-4000-8000-000000000001";
/// Uid of another.
pub const DB: &str = "22222222-0000-4000-8000-000000000002";
/// Uid of a third.
pub const JOB: &str = "2222aaaa-0000-4000-8000-000000000003";
