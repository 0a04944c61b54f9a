//! The agent as the API sees it.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, TrySendError, bounded};
use parking_lot::Mutex;

use super::Rooms;
use super::inbox::Mail;
use super::now;
use super::stats::Usages;
use super::stock::{self, Stock};
use super::tokens::Tokens;
use crate::api::access::Rights;
use crate::api::backend::{
    ApplyOptions, AskError, Backend, Entries, Feed, Held, Identity, LogPart, ManifestFile, Pruned,
    Running, Usage,
};
use crate::api::metrics::Figures;
use crate::config::Settled;
use crate::domain::declared::Image;
use crate::domain::effect::{Answer, Applied, AppliedRegistry, Refusal};
use crate::domain::errand::Errand;
use crate::domain::event::{Apply, Request, Verb};
use crate::domain::fault::Fault;
use crate::domain::intent::Entry;
use crate::domain::names::{ContainerId, Source, Uid};
use crate::domain::output::Attach;
use crate::domain::stock::{StoredImage, StoredVolume};
use crate::domain::time::Now;
use crate::domain::view::{Status, Task, TaskId, Transition, View};
use crate::engine::LogOptions;
use crate::limits;
use crate::manifest::Documents;
use crate::os::cancel::Cancel;
use crate::os::random;

/// Answers reads from what is published and passes asks to the monitor.
pub struct AgentBackend {
    identity: Identity,
    /// The config as it holds now.
    pub config: Mutex<Settled>,
    /// The tokens of the API.
    pub tokens: Tokens,
    rooms: Rooms,
    usages: Usages,
    stock: Stock,
}

impl AgentBackend {
    /// A backend over the rooms of the agent.
    pub fn new(
        identity: Identity,
        config: &Settled,
        tokens: Tokens,
        rooms: Rooms,
        usages: Usages,
    ) -> Self {
        Self {
            identity,
            config: Mutex::new(config.clone()),
            tokens,
            rooms,
            usages,
            stock: Stock::default(),
        }
    }

    /// Passes a request to the monitor and waits for its answer.
    fn ask(&self, request: Request) -> Result<(Answer, u64), AskError> {
        let (answer_to, answer) = bounded(1);
        match self.rooms.inbox.try_send(Mail::Ask(request, answer_to)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                let text = "the agent has too much to do at the moment; try again".to_owned();
                return Err(AskError::Refused(Refusal::Busy(text)));
            }
            Err(TrySendError::Disconnected(_)) => return Err(stopping()),
        }
        match answer.recv_timeout(Duration::from_millis(limits::ASK_MS)) {
            Ok((Answer::Refused(refusal), _)) => Err(AskError::Refused(refusal)),
            Ok(answered) => Ok(answered),
            Err(RecvTimeoutError::Timeout) => Err(AskError::Late),
            Err(RecvTimeoutError::Disconnected) => Err(stopping()),
        }
    }

    /// What these files declare.
    fn parse(&self, files: &[ManifestFile]) -> Result<Documents, AskError> {
        let files: Vec<(String, String)> =
            files.iter().map(|file| (file.name.clone(), file.text.clone())).collect();
        self.rooms.declare(&files).map_err(AskError::Invalid)
    }

    /// The same with one that is answered with a task.
    fn begin(&self, request: Request) -> Result<(TaskId, u64), AskError> {
        match self.ask(request)? {
            (Answer::Accepted(task), revision) => Ok((task, revision)),
            (other, _) => Err(AskError::Unavailable(format!("bug: answered with {other:?}"))),
        }
    }
}

fn stopping() -> AskError {
    AskError::Unavailable("the agent is stopping".to_owned())
}

fn fresh_uid() -> Result<Uid, AskError> {
    let mut bytes = [0; 16];
    random::fill(&mut bytes)
        .map_err(|error| AskError::Unavailable(format!("no random numbers: {error}")))?;
    Ok(Uid::from_random(bytes))
}

impl Backend for AgentBackend {
    fn workloads(&self) -> Vec<Arc<View>> {
        self.rooms.published.workloads()
    }

    fn workload(&self, uid: &Uid) -> Option<Arc<View>> {
        self.rooms.published.workload(uid)
    }

    fn usage(&self, uid: &Uid) -> Option<Usage> {
        self.usages.read().get(uid).copied()
    }

    fn revision(&self) -> u64 {
        self.rooms.published.revision()
    }

    fn status(&self) -> Arc<Status> {
        self.rooms.published.status()
    }

    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn task(&self, id: TaskId) -> Option<Arc<Task>> {
        self.rooms.published.task(id)
    }

    fn apply(
        &self,
        files: &[ManifestFile],
        options: ApplyOptions,
    ) -> Result<(Vec<Applied>, Vec<AppliedRegistry>, u64), AskError> {
        let Documents { workloads, registries } = self.parse(files)?;
        let uids = workloads.iter().map(|_| fresh_uid()).collect::<Result<_, _>>()?;
        let declared = workloads.into_iter().map(Arc::new).collect();
        let ApplyOptions { dry_run, prune, start, overcommit } = options;
        let source = Source::Local;
        let apply = Apply { source, declared, registries, uids, dry_run, prune, start, overcommit };
        match self.ask(Request::Apply(apply))? {
            (Answer::Applied(workloads, registries), revision) => {
                Ok((workloads, registries, revision))
            }
            (other, _) => Err(AskError::Unavailable(format!("bug: answered with {other:?}"))),
        }
    }

    fn limit(
        &self,
        uid: &Uid,
        of: u64,
        manifest: &ManifestFile,
    ) -> Result<(Vec<Applied>, u64), AskError> {
        let Documents { workloads, .. } = self.parse(std::slice::from_ref(manifest))?;
        let [declared] = <[_; 1]>::try_from(workloads)
            .map_err(|_| AskError::Unavailable("bug: no manifest of one workload".to_owned()))?;
        match self.ask(Request::Limit(uid.clone(), of, Arc::new(declared)))? {
            (Answer::Applied(workloads, _), revision) => Ok((workloads, revision)),
            (other, _) => Err(AskError::Unavailable(format!("bug: answered with {other:?}"))),
        }
    }

    fn run(
        &self,
        files: &[ManifestFile],
        errand: Errand,
        id: Option<u128>,
    ) -> Result<(Vec<Applied>, u64), AskError> {
        let Documents { mut workloads, registries } = self.parse(files)?;
        let (Some(declared), true, true) =
            (workloads.pop(), workloads.is_empty(), registries.is_empty())
        else {
            let text = "one workload is run at a time, and nothing else is declared with it";
            return Err(AskError::Refused(Refusal::Manifest(text.to_owned())));
        };
        let uid = id.map_or_else(fresh_uid, |id| Ok(Uid::from_random(id.to_be_bytes())))?;
        match self.ask(Request::Run(Arc::new(declared), uid, errand))? {
            (Answer::Applied(applied, _), revision) => Ok((applied, revision)),
            (other, _) => Err(AskError::Unavailable(format!("bug: answered with {other:?}"))),
        }
    }

    fn verb(&self, uid: &Uid, verb: Verb) -> Result<(TaskId, u64), AskError> {
        self.begin(Request::Verb(verb, uid.clone()))
    }

    fn cascade(&self, uid: &Uid, verb: Verb) -> Result<(TaskId, u64), AskError> {
        self.begin(Request::Cascade(verb, uid.clone()))
    }

    fn journal(&self) -> Vec<Arc<Entry>> {
        self.rooms.published.entries()
    }

    fn damaged_rows(&self) -> Result<Vec<Uid>, AskError> {
        let (answer_to, answer) = bounded(1);
        let patience = Duration::from_millis(limits::ASK_MS);
        let asked = self.rooms.row_checks.send_timeout(answer_to, patience).ok();
        let found = asked.and_then(|()| answer.recv_timeout(patience).ok());
        let found = found.unwrap_or_else(|| Err("it does not answer".to_owned()));
        found.map_err(|why| AskError::Unavailable(format!("the store cannot be read: {why}")))
    }

    fn act(&self, request: Request) -> Result<String, AskError> {
        match self.ask(request)? {
            (Answer::Done(text), _) => Ok(text),
            (other, _) => Err(AskError::Unavailable(format!("bug: answered with {other:?}"))),
        }
    }

    fn images(&self) -> Result<Vec<Held<StoredImage>>, AskError> {
        stock::images(&self.rooms)
    }

    fn volumes(&self) -> Result<Vec<Held<StoredVolume>>, AskError> {
        stock::volumes(&self.rooms)
    }

    fn remove_image(&self, name: &str) -> Result<String, AskError> {
        self.stock.remove_image(&self.rooms, name)
    }

    fn prune_images(&self, dry_run: bool) -> Result<Pruned, AskError> {
        self.stock.prune_images(&self.rooms, dry_run)
    }

    fn pull_image(&self, image: &str) -> Result<(TaskId, u64), AskError> {
        let image = Image { name: image.into(), platform: None };
        self.begin(Request::Pull(image))
    }

    fn load_images(&self, archive: &mut dyn Read) -> Result<Vec<StoredImage>, AskError> {
        stock::load_images(&self.rooms, archive)
    }

    fn remove_volume(&self, name: &str) -> Result<String, AskError> {
        self.stock.remove_volume(&self.rooms, name)
    }

    fn logs(
        &self,
        container: &ContainerId,
        part: LogPart,
        over: &Cancel,
    ) -> Result<Entries, Fault> {
        let options = LogOptions { follow: part.follow, tail: part.tail };
        Ok(Box::new(self.rooms.engine.get()?.entries(container, options, over)?))
    }

    fn output(
        &self,
        container: &ContainerId,
        follow: bool,
        over: &Cancel,
    ) -> Result<Box<dyn Read + Send>, Fault> {
        self.rooms.engine.get()?.output(container, LogOptions { follow, tail: None }, over)
    }

    fn exec(
        &self,
        container: &ContainerId,
        command: &[String],
        attach: Attach,
    ) -> Result<(Running, Option<Feed>), Fault> {
        let mut exec = self.rooms.engine.get()?.exec_with(container, command, attach)?;
        let feed = exec.feed();
        Ok((Box::new(move |wait| exec.next(wait)), feed))
    }

    fn transitions(&self, since: u64, wait: Duration) -> Vec<(u64, Arc<Transition>)> {
        self.rooms.published.transitions(since, wait)
    }

    fn last_transition(&self) -> u64 {
        self.rooms.published.last_transition()
    }

    fn figures(&self) -> Figures {
        self.rooms.published.figures()
    }

    fn rotate_token(&self, rights: Rights) -> Result<String, AskError> {
        self.tokens.rotate(rights)
    }

    fn config(&self) -> Vec<(&'static str, String)> {
        self.config.lock().entries().into_iter().map(|(key, value, _)| (key, value)).collect()
    }

    fn now(&self) -> Now {
        now()
    }

    fn stopping(&self) -> bool {
        self.rooms.published.is_stopping()
    }
}
