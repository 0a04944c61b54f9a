//! The texts of `--help`, which are the reference.

/// What help is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are those of the commands")]
pub enum Topic {
    Overview,
    Agent,
    Deploy,
    Ps,
    Graph,
    Inspect,
    Logs,
    Exec,
    Run,
    Start,
    Stop,
    Restart,
    Rebuild,
    Set,
    Kill,
    Remove,
    Events,
    Node,
    Status,
    Journal,
    Adopt,
    Registry,
    Confirm,
    Quiesce,
    Resume,
    Image,
    Volume,
    Token,
    Debug,
    Version,
    Config,
    Help,
}

/// Commands in the order in which they are listed, each with its topic.
const COMMANDS: [(&str, Topic); 31] = [
    ("deploy", Topic::Deploy),
    ("ps", Topic::Ps),
    ("graph", Topic::Graph),
    ("inspect", Topic::Inspect),
    ("logs", Topic::Logs),
    ("exec", Topic::Exec),
    ("run", Topic::Run),
    ("start", Topic::Start),
    ("stop", Topic::Stop),
    ("restart", Topic::Restart),
    ("rebuild", Topic::Rebuild),
    ("set", Topic::Set),
    ("kill", Topic::Kill),
    ("rm", Topic::Remove),
    ("events", Topic::Events),
    ("node", Topic::Node),
    ("status", Topic::Status),
    ("journal", Topic::Journal),
    ("adopt", Topic::Adopt),
    ("registry", Topic::Registry),
    ("confirm", Topic::Confirm),
    ("quiesce", Topic::Quiesce),
    ("resume", Topic::Resume),
    ("image", Topic::Image),
    ("volume", Topic::Volume),
    ("token", Topic::Token),
    ("debug", Topic::Debug),
    ("version", Topic::Version),
    ("config", Topic::Config),
    ("agent", Topic::Agent),
    ("help", Topic::Help),
];

impl Topic {
    /// The topic of a command.
    pub fn find(command: &str) -> Option<Self> {
        COMMANDS.iter().find(|(name, _)| *name == command).map(|(_, topic)| *topic)
    }

    /// The command whose help this is; empty: all of them.
    pub fn command(self) -> &'static str {
        COMMANDS.iter().find(|(_, topic)| *topic == self).map_or("", |(name, _)| name)
    }

    /// The help.
    pub fn text(self) -> &'static str {
        match self {
            Self::Overview | Self::Help => OVERVIEW,
            Self::Agent => AGENT,
            Self::Deploy => DEPLOY,
            Self::Ps => PS,
            Self::Graph => GRAPH,
            Self::Inspect => INSPECT,
            Self::Logs => LOGS,
            Self::Exec => EXEC,
            Self::Run => RUN,
            Self::Start => START,
            Self::Stop => STOP,
            Self::Restart => RESTART,
            Self::Rebuild => REBUILD,
            Self::Set => SET,
            Self::Kill => KILL,
            Self::Remove => RM,
            Self::Events => EVENTS,
            Self::Node => NODE,
            Self::Status => STATUS,
            Self::Journal => JOURNAL,
            Self::Adopt => ADOPT,
            Self::Registry => REGISTRY,
            Self::Confirm => CONFIRM,
            Self::Quiesce => QUIESCE,
            Self::Resume => RESUME,
            Self::Image => IMAGE,
            Self::Volume => VOLUME,
            Self::Token => TOKEN,
            Self::Debug => DEBUG,
            Self::Version => VERSION,
            Self::Config => CONFIG,
        }
    }
}

const OVERVIEW: &str = "\
bargee keeps the containers of this device in the state that was declared for them.

Usage: bargee COMMAND [OPTIONS]

  deploy -f FILE    declare workloads; the agent keeps them so from then on
  ps                list workloads
  graph             draw which workloads depend on which
  inspect NAME      show everything about a workload
  logs NAME         read what a workload writes
  exec NAME -- CMD  run a command in the container of a workload
  run IMAGE -- CMD  run a command in a container of its own, and wait for its end
  start NAME        want it running
  stop NAME         want it stopped; it stays stopped over reboots
  restart NAME      stop and start it once
  rebuild NAME      pull its image and make its container anew
  set NAME          change its limits while it runs
  kill NAME         send a signal; what follows is up to its restart policy
  rm NAME           want it gone, with its container
  events            read changes of state
  node resources    show what the device has for its workloads, and what they use
  status            show the agent, its engine and what it complains about
  journal           show what is in flight, or what a crash left; replay or drop it
  adopt NAME        take over containers that were made from another store
  registry          show the registries that were declared, or forget one
  confirm           say that what is held because it looks wrong is as it should be
  quiesce           hold reconciling: nothing is done on the engine for a while
  resume            go on after that
  image             list, pull, load, remove and prune the images on the device
  volume            the same with named volumes
  token rotate      make a new token for the API over TCP
  debug             show where the threads of the agent are, or a profile
  version           show the versions of this command and of the agent
  config            check or show the configuration
  agent             be the agent
  help COMMAND      show the help of a command

NAME is a workload's name where it is unique, application/name, or its uid or the
beginning of it (4 hex digits or more).

Options of every command:
  --socket PATH     the agent's socket (default: $BARGEE_API_SOCKET, then the
                    configuration's, then /run/bargee/bargee.sock)
  --config FILE     the configuration (default: /etc/bargee/config.yaml)
  -o FORMAT         table (default), json or yaml; not for agent, config check,
                    exec, help, logs and run; graph has its own
  -h, --help        show help; also behind a command

Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not allowed, 4 not found, 5 conflict
or held, 10 agent not reachable. exec and run have that of the command they ran.
";

const AGENT: &str = "\
Be the agent: keep workloads running until SIGTERM or SIGINT. Workloads go on
running when it ends, and are found again when it starts. With shutdown.policy drain
it stops them before it ends, 180 s at most, and starts them again when it starts; a
second signal ends it at once.

Usage: bargee agent [OPTIONS]

  --config FILE     the configuration (default: /etc/bargee/config.yaml)
  --node NAME       name of this device (default: its host name)
  --engine NAME     docker, podman, containerd; auto (default) takes what is there
  --engine-url URL  its socket (default: where engines have it); with auto several,
                    separated by commas
  --data-dir DIR    where the agent keeps its state (default: /var/lib/bargee)
  --manifests-dir DIR
                    what the manifests in it declare holds as long as they are there
                    (default: /etc/bargee/manifests.d)
  --socket PATH     the socket to serve (default: /run/bargee/bargee.sock)
  --workers N       steps on the engine at a time (default: 4)
  --log-level LEVEL error, warn, info (default), debug or trace
  --log-file FILE   where the log goes (default: stderr)
  --log-max-size SIZE
                    a larger log file becomes FILE.1 (default: 1Mi)
  --log-reconcile-every N
                    a line for every N passes (default: 0, none)

Options stand above BARGEE_ variables, and these above the file. SIGHUP has the file
and the tokens read again; log.level and manifestsDir change at once.
";

const DEPLOY: &str = "\
Declare workloads from manifests, all or none. Workloads that are named keep their
desired state; what is not named is left alone. What a file of the manifests
directory declares can only be changed there.

Usage: bargee deploy -f FILE|DIR|- [-f ...] [OPTIONS]

  -f FILE           a manifest in YAML or JSON; '-' is standard input; a directory
                    stands for its *.yaml, *.yml and *.json
  --dry-run         check and say what would change; change nothing
  --prune           remove what was deployed before in the same applications and is
                    not named any more; lists it first
  --start           want those running too that are stopped on purpose
  --overcommit      let workloads reserve more memory than there is for all of them
  --wait[=TIME]     wait until all of them have run for 5 s (and are healthy, where
                    a health check is declared), have succeeded, or are stopped on
                    purpose; give up after TIME (default 60s), or at once where one
                    waits for another workload that will not come by itself. An
                    update that ends within 30 s is still taken back after that
";

const PS: &str = "\
List workloads, without those that are stopped or have succeeded. The verdict of a
health check stands beside the state: Running(Ok) healthy.

Usage: bargee ps [-a]

  -a, --all         list these too
";

const GRAPH: &str = "\
Draw all workloads with their states, and below each what it depends on. What is
drawn further up already is not gone into again; what is not declared is missing.

Usage: bargee graph [-o tree|dot|json|yaml]

  -o FORMAT         tree (default), dot for Graphviz, json or yaml
";

const INSPECT: &str = "\
Show everything about workloads, their manifests included, as YAML.

Usage: bargee inspect NAME... [-o json]
";

const LOGS: &str = "\
Read what the container of a workload has written.

Usage: bargee logs NAME [OPTIONS]

  -f, --follow      go on with what it writes, over restarts and updates, until it
                    is stopped, done or removed. Lines in [bargee: ...] say where
                    another container begins, and where something may be missing
  -n, --tail LINES  only the last lines
  --since TIME      only what was written in the last TIME (10m), or from then on
                    (2026-11-30T12:00:00Z)
  -t, --timestamps  begin each line with its time
";

const EXEC: &str = "\
Run a command in the container of a workload, which has to run, with the user and
the environment of the workload. What it writes comes as it is written. It is ended,
with all that it started, when bargee exec is.

Usage: bargee exec [-it] NAME -- COMMAND [ARGUMENT...]
       bargee exec --list NAME
       bargee exec --end SESSION NAME

  -i, --interactive hand standard input on to it
  -t, --tty         give it a terminal as large as this one; with -i each key goes
                    there, Ctrl-C too
  --list            list the commands that run in the workload
  --end SESSION     end one of them

The exit code is that of the command; 127: there is no such command in the
container, 126: it cannot be run.
";

const RUN: &str = "\
Run a command in a container of its own and wait for its end. It is a workload like
any other, with restart.policy never, and stays as one unless --rm is given. What it
writes comes as it is written. It goes on when the agent is started anew; what a
power cut, a restart of the engine or an agent with shutdown.policy: drain
interrupts runs again from the beginning.

Usage: bargee run [OPTIONS] IMAGE [-- COMMAND [ARGUMENT...]]

  --rm              remove it once it is over; if bargee run was killed, the agent
                    does that ten minutes after its end
  --name NAME       its name (default: run- and six characters)
  --application A   its application (default: default)
  -e, --env K=V     a variable of its environment
  -v, --volume SRC:DST[:ro]
                    a path of this device, which has to be there, or a named volume
  --timeout TIME    stop it when it has run for so long, whoever waits by then

The exit code is that of the command. 124: it ran for too long; 125: it could not be
run, 126: nor could its command, 127: there is no such command, 141: nobody reads
its output any more, as after `| head`, so it was stopped. Ctrl-C stops it too, and
a second one leaves it alone. Standard input and a terminal are not supported yet.
";

const START: &str = "\
Want workloads running, and wait until they are.

Usage: bargee start NAME... [--no-wait]
";

const STOP: &str = "\
Want workloads stopped, and wait until they are. They stay stopped until `bargee
start`, whatever their restart policy.

Usage: bargee stop NAME... [--cascade] [--no-wait]

  --cascade         stop the workloads that depend on them too, and those first
";

const RESTART: &str = "\
Stop and start workloads once, and wait until they run again.

Usage: bargee restart NAME... [--no-wait]
";

const REBUILD: &str = "\
Pull the images of workloads, make their containers anew, and wait until these run.
The old container runs until the new one is made, and again if that fails or ends
within 30 s. What is stopped, was refused, is stuck in restarts or failed to be
updated is tried afresh, and restarts are counted from 0. An image whose pull is
'never' is not pulled.

Usage: bargee rebuild NAME... [--no-wait]
";

const SET: &str = "\
Change the limits of a workload, and wait until its container has them. It goes on
running. If the engine refuses them, as less memory than it uses, all stays as it
was. The next deploy of its manifest sets what that says.

Usage: bargee set NAME OPTIONS

  --cpus N          processor time in cores, as 0.5
  --memory SIZE     as 64Mi
  --memory-reservation SIZE
                    kept for it when the device runs short of memory
  --memory-swap SIZE
                    memory and swap together
  --cpuset CPUS     the processors it may run on, as 0-1,3
  --pids N          processes and threads

'none' lifts a limit.
";

const KILL: &str = "\
Send a signal to workloads. What follows an exit is up to their restart policy.

Usage: bargee kill NAME... [OPTIONS]

  -s, --signal SIG  the signal, by name or number (default: SIGKILL)
  --no-wait         do not wait until it is sent
";

const RM: &str = "\
Want workloads gone, and wait until they and their containers are. Named volumes
stay. One that running workloads depend on stays until these are gone: the command
says so and exits with 5, and the removal goes on by itself.

Usage: bargee rm NAME... [OPTIONS]

  --cascade         remove the workloads that depend on them too, and those first
  -f, --force       do not wait for those
  --no-wait         do not wait until they are gone
";

const EVENTS: &str = "\
Read changes of state, the last 1024 of them, one a line, oldest first, each with
its number and its cause. They are kept over restarts.

Usage: bargee events [-f] [--since NUMBER]

  -f, --follow      go on with what happens
  --since NUMBER    only those after the one with this number
";

const NODE: &str = "\
Show the processors and the memory of this device, what workloads reserve of them
and are limited to, and where a container is limited otherwise than it should be or
the row of a workload in the store is damaged.

Usage: bargee node resources [--fix]

  --fix             give those their limits and their rows again
";

const STATUS: &str = "\
Show the agent, its engine and what it complains about.

Usage: bargee status
";

const JOURNAL: &str = "\
Show the journal: the steps that were begun and are not settled. What is in it while
nothing goes on was left by a crash; the agent replays it when it starts, and tries
again what failed.

Usage: bargee journal ls
       bargee journal show SEQ [-o json]
       bargee journal replay [SEQ]
       bargee journal drop SEQ [--yes]

  ls                list the entries
  show              show everything about an entry, as YAML
  replay            replay an entry now, or all that failed
  drop              forget an entry: nothing is done for it. Says what will be left
                    undone and asks first
  -y, --yes         drop without asking; needed where there is no terminal
";

const ADOPT: &str = "\
Take over containers that were made from another store, after the agent's store was
lost: those of one workload, or of all that wait for it (storeMissing), whatever
they were made from. One that differs from its manifest is then updated to it.

Usage: bargee adopt NAME|--all
";

const REGISTRY: &str = "\
Show the registries that were declared with manifests of kind Registry, and how the
last pull from each went; or forget one. Logins are never shown.

Usage: bargee registry ls
       bargee registry rm NAME

LAST PULL is ok, or why it failed: name (does not resolve), connect, tls, clock (of
this device is behind), auth, notFound, rate, space or stalled.
";

const CONFIRM: &str = "\
Say that what the agent holds back because it looks wrong is as it should be, and
have it carried out. `bargee status` says what is held and why:
  manifestsHeld   a manifests directory that is missing, unreadable, on another file
                  system than before, or suddenly empty; workloads whose files are
                  gone are then removed
  engineReplaced  an engine that has none of the containers that were made, as when
                  its disk is not mounted; workloads are then made anew, with empty
                  named volumes
  engineChange    named volumes that stay behind when the engine is changed; it is
                  then changed, and they begin empty on the new one
  engineLeft      containers on an engine that was left and does not answer; they
                  are then forgotten, and stay there

Usage: bargee confirm [CONDITION]

The name is needed only where several of them wait.
";

const QUIESCE: &str = "\
Hold reconciling, as for a change of the engine: nothing is created, started,
stopped, signalled, removed or pulled. What runs goes on, what happens is seen and
shown, and what is asked for is kept and answered: a command that would wait says
so and exits with 5. Only `kill` is refused. It ends by `bargee resume`, by itself,
or when the device starts again; then all is compared, and what waited is carried
out. An agent that is started anew goes on holding. Asked for again, the new time
counts.

Usage: bargee quiesce [--for TIME]

  --for TIME        so long, 24h at most (default: 15m)
";

const RESUME: &str = "\
Go on reconciling after `bargee quiesce`, beginning with a full compare.

Usage: bargee resume
";

const IMAGE: &str = "\
List the images on the device, the largest first, with who uses them; bring some, or
remove some.

Usage: bargee image ls
       bargee image pull IMAGE [--no-wait|--cancel]
       bargee image load FILE|-
       bargee image rm NAME...
       bargee image prune [--dry-run]

  ls                list them all, whoever brought them. Layers that images share
                    count for each of them
  rm                remove images with all their names. One that a workload is made
                    from or may return to, or that any container has, is refused
  pull              have the agent pull one, with the login of its registry, and
                    tell every 5 s how far it is. It goes on when this command ends,
                    as with a connection that breaks, until --cancel. A failure
                    begins with its class; `bargee registry --help` lists them
  load              load the images of an archive that `docker save` made; - is
                    standard input, so that `ssh DEVICE bargee image load -` does
  prune             remove images that bargee pulled and that nobody uses or may
                    return to. What others brought, what was loaded, and what has
                    several names stays. --dry-run says what would go

NAME is a name that `ls` shows, or the beginning of an ID.
";

const VOLUME: &str = "\
List the named volumes of workloads, the largest first, with who uses them; or
remove some, which ends what is in them. They outlive their workloads.

Usage: bargee volume ls
       bargee volume rm APPLICATION/NAME...

  ls                list them all, without sizes where there are too many files
  rm                remove volumes. One that a workload or container has is refused
";

const TOKEN: &str = "\
Make a new token for the API over TCP (api.listen), and show it. It takes the place
of all in its file, which count no more from then on; their streams end.

Usage: bargee token rotate [--read-only]

  --read-only       that of api.readTokenFile, for monitoring, not api.tokenFile
";

const DEBUG: &str = "\
Show where each thread of the agent is, or where they spend their time. The config
has to say `debug: true`.

Usage: bargee debug threads [OPTIONS]
       bargee debug profile [--seconds N] [OPTIONS]

  --seconds N       look for so long, 300 at most (default: 30)
  --symbols FILE    take names of functions from the unstripped build, with nm
  --from FILE       show what `-o json` wrote earlier; no agent is asked

The program that is shipped has no names. Save `-o json` on the device, and read it
with --from and --symbols where bargee-ARCH.debug of the same build is.
";

const VERSION: &str = "\
Show the version of this command, and that of the agent if it answers.

Usage: bargee version
";

const CONFIG: &str = "\
Check the configuration as the agent would read it here, or show it settled.

Usage: bargee config check [--config FILE]
       bargee config show [--config FILE]
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_listed_and_has_its_help() {
        for (name, topic) in COMMANDS {
            assert_eq!(topic.command(), name);
            assert!(OVERVIEW.contains(&format!("\n  {name} ")), "{name}");
            let usage = format!("Usage: bargee {name}");
            assert!(topic == Topic::Help || topic.text().contains(&usage), "{name}");
        }
        assert_eq!(Topic::Overview.command(), "");
    }

    #[test]
    fn events_says_how_many_are_kept() {
        assert!(EVENTS.contains(&format!("last {}", crate::limits::TRANSITIONS_KEPT)));
    }

    #[test]
    fn quiesce_says_for_how_long() {
        let words = |ms| crate::domain::time::Millis(ms).to_compact_string();
        let usual = words(crate::limits::QUIESCE_MS);
        let most = words(crate::limits::QUIESCE_MAX_MS);
        assert!(QUIESCE.contains(&format!("{most} at most (default: {usual})")));
    }

    #[test]
    fn help_fits_a_narrow_terminal() {
        for (name, topic) in COMMANDS {
            for line in topic.text().lines() {
                assert!(line.chars().count() <= 84, "{name}: {line}");
            }
        }
    }
}
