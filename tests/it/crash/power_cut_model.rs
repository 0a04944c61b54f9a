//! Computes what a directory would contain after a power cut, from an strace log of the system
//! calls that changed it. A write is durable once a sync of its file has completed, and a new file
//! name once a sync of the directory has.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::support::device::Device;
use crate::support::strace::Strace;
use crate::support::until;

/// The system calls that strace must log, including all the data that they write.
const TRACED_SYSCALLS: &str = "openat,close,write,pwrite64,writev,pwritev,pwritev2,ftruncate,\
                               fallocate,rename,renameat,renameat2,unlink,unlinkat,link,linkat,\
                               fsync,fdatasync";

/// Options that make strace print the path of each file descriptor and the written data in full.
const STRACE_OPTIONS: [&str; 3] = ["-y", "-s", "4194304"];

/// A model of one directory on a disk that loses all unsynced data in a power cut.
#[derive(Debug)]
pub struct Disk {
    directory: PathBuf,
    files: Vec<Content>,
    /// The directory entries that a running process sees, as file name and index into `files`.
    names: BTreeMap<String, usize>,
    /// The directory entries that survive a power cut.
    durable_names: BTreeMap<String, usize>,
    /// The current write offset of each file descriptor.
    positions: BTreeMap<u32, usize>,
    /// The name of the file for each completed `fsync`, in order. An empty name stands for the
    /// directory.
    pub syncs: Vec<String>,
    /// For each transaction written to SQLite's write-ahead log, the number of syncs of that log
    /// that preceded it.
    pub commits: Vec<usize>,
}

#[derive(Clone, Debug, Default)]
struct Content {
    current: Vec<u8>,
    durable: Vec<u8>,
}

/// One system call parsed from the strace log.
struct Syscall<'a> {
    name: &'a str,
    arguments: &'a str,
    /// The system call's return value. Negative if the call failed, and `None` if the process died
    /// during the call.
    result: Option<i64>,
}

impl Disk {
    /// Syncs all files in `directory` and returns a model of their current contents.
    fn snapshot(directory: &Path) -> Self {
        let mut disk = Self {
            directory: directory.to_owned(),
            files: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            positions: BTreeMap::new(),
            syncs: Vec::new(),
            commits: Vec::new(),
        };
        let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        // Copy only regular files into the disk model, which leaves out the API socket.
        for path in paths.filter(|path| path.is_file()) {
            File::open(&path).unwrap().sync_all().unwrap();
            let bytes = fs::read(&path).unwrap();
            let name = path.file_name().unwrap().to_str().unwrap().to_owned();
            disk.names.insert(name, disk.files.len());
            disk.files.push(Content { current: bytes.clone(), durable: bytes });
        }
        File::open(directory).unwrap().sync_all().unwrap();
        disk.durable_names = disk.names.clone();
        disk
    }

    /// Syncs the agent's data directory and attaches strace to the agent. Returns a model of which
    /// data would survive a power cut, and the tracer.
    pub fn watch(device: &Device, strace_args: &[&str]) -> (Self, Strace) {
        let directory = device.path("data");
        let calls = format!("trace={TRACED_SYSCALLS}");
        let strace_args = [&STRACE_OPTIONS[..], &["-e", &calls], strace_args].concat();
        until("the store to stop changing", || {
            let disk = Self::snapshot(&directory);
            let strace = Strace::attach(device.pid(), &strace_args, &device.path("strace"));
            // The agent writes observed state with a delay of up to 5 s. Retry if such a write
            // happened between reading the data directory and attaching strace.
            disk.matches_files_on_disk().then_some((disk, strace))
        })
    }

    /// Returns true if the real files still have the contents that the power cut model has
    /// recorded.
    fn matches_files_on_disk(&self) -> bool {
        self.names.iter().filter(|(name, _)| is_persistent(name)).all(|(name, file)| {
            let found = fs::read(self.directory.join(name));
            found.is_ok_and(|found| found == self.files[*file].current)
        })
    }

    /// Applies the system calls in an strace log to the model of the disk, tracking which writes
    /// would survive a power cut.
    pub fn replay(&mut self, log: &str) {
        let mut unfinished: BTreeMap<&str, &str> = BTreeMap::new();
        for line in log.lines() {
            let Some((thread, rest)) = line.split_once(' ') else { continue };
            let rest = rest.trim_start();
            let full_line = if let Some(first) = rest.strip_suffix(" <unfinished ...>") {
                unfinished.insert(thread, first);
                continue;
            } else if let Some((_, last)) = rest.split_once(" resumed>") {
                assert!(rest.starts_with("<... "), "{line:.200}");
                let Some(first) = unfinished.remove(thread) else { continue };
                format!("{first}{last}")
            } else {
                rest.to_owned()
            };
            if let Some(call) = Syscall::parse(&full_line) {
                self.apply(&call);
            }
        }
    }

    fn apply(&mut self, call: &Syscall<'_>) {
        let Some(result) = call.result.filter(|result| *result >= 0) else { return };
        match call.name {
            "openat" => self.open(call, result),
            "write" => {
                let Some((descriptor, file)) = self.descriptor(call.arguments) else { return };
                let at = self.positions.get(&descriptor).copied();
                let at = at.unwrap_or_else(|| panic!("unknown file offset for {:.200}", call.name));
                let bytes = self.write(file, at, call);
                self.positions.insert(descriptor, at + bytes);
            }
            "pwrite64" => {
                let Some((_, file)) = self.descriptor(call.arguments) else { return };
                let at = call.arguments.rsplit_once(", ").unwrap().1.parse().unwrap();
                self.write(file, at, call);
            }
            "ftruncate" => {
                let Some((_, file)) = self.descriptor(call.arguments) else { return };
                let length = call.arguments.rsplit_once(", ").unwrap().1.parse().unwrap();
                self.files[file].current.resize(length, 0);
            }
            "fsync" | "fdatasync" => self.sync(call),
            "rename" => {
                let names = quoted_strings(call.arguments);
                let names: Vec<_> = names.iter().filter_map(|path| self.name_of(path)).collect();
                let [from, to] = names.as_slice() else { return };
                let file = self.names.remove(from).unwrap();
                self.names.insert(to.clone(), file);
            }
            "unlink" | "unlinkat" => {
                let Some(name) =
                    quoted_strings(call.arguments).first().and_then(|path| self.name_of(path))
                else {
                    return;
                };
                self.names.remove(&name);
            }
            "close" => {}
            other => {
                let touches_directory = call.arguments.contains(self.directory.to_str().unwrap());
                assert!(
                    !touches_directory,
                    "the disk model does not support {other}: {:.200}",
                    call.arguments
                );
            }
        }
    }

    fn open(&mut self, call: &Syscall<'_>, descriptor: i64) {
        let path = quoted_strings(call.arguments).remove(0);
        let Some(name) = self.name_of(&path) else { return };
        self.positions.insert(descriptor.try_into().unwrap(), 0);
        let file = *self.names.entry(name).or_insert_with(|| {
            self.files.push(Content::default());
            self.files.len() - 1
        });
        if call.arguments.contains("O_TRUNC") {
            self.files[file].current.clear();
        }
        assert!(
            !call.arguments.contains("O_APPEND"),
            "the disk model does not support O_APPEND: {}",
            call.arguments
        );
    }

    /// Applies a traced write call to a file of the disk model at offset `at`, and returns the
    /// number of bytes written.
    fn write(&mut self, file: usize, at: usize, call: &Syscall<'_>) -> usize {
        let bytes = unescape(call.arguments);
        assert_eq!(
            bytes.len(),
            usize::try_from(call.result.unwrap()).unwrap(),
            "the disk model does not support partial writes"
        );
        let content = &mut self.files[file].current;
        content.resize(content.len().max(at + bytes.len()), 0);
        content[at..at + bytes.len()].copy_from_slice(&bytes);
        if self.names.get(WAL_FILE) == Some(&file) && ends_transaction(&bytes) {
            let synced = self.syncs.iter().filter(|name| *name == WAL_FILE).count();
            self.commits.push(synced);
        }
        bytes.len()
    }

    fn sync(&mut self, call: &Syscall<'_>) {
        let Some(path) = parse_descriptor(call.arguments).map(|(_, path)| path) else { return };
        if Path::new(path) == self.directory {
            self.durable_names = self.names.clone();
            self.syncs.push(String::new());
            return;
        }
        let Some((_, file)) = self.descriptor(call.arguments) else { return };
        self.files[file].durable = self.files[file].current.clone();
        self.syncs.push(self.name_of(path).unwrap());
    }

    /// Returns the file descriptor that a traced system call uses and its file's index in the disk
    /// model, or `None` if the file is outside the modeled directory.
    fn descriptor(&self, arguments: &str) -> Option<(u32, usize)> {
        let (descriptor, path) = parse_descriptor(arguments)?;
        let name = self.name_of(path)?;
        let file = self.names.get(&name);
        Some((descriptor, *file.unwrap_or_else(|| panic!("{name} was never created"))))
    }

    /// Returns the file name of `path` if it is directly inside the directory that the power cut
    /// model tracks.
    fn name_of(&self, path: &str) -> Option<String> {
        let path = Path::new(path);
        (path.parent() == Some(&self.directory))
            .then(|| path.file_name().unwrap().to_str().unwrap().to_owned())
    }

    /// Simulates a power cut by replacing the real directory's contents with only the durable data.
    pub fn cut_power(&self) {
        fs::remove_dir_all(&self.directory).unwrap();
        fs::create_dir(&self.directory).unwrap();
        for (name, file) in self.durable_names.iter().filter(|(name, _)| is_persistent(name)) {
            let mut out = File::create(self.directory.join(name)).unwrap();
            out.write_all(&self.files[*file].durable).unwrap();
        }
    }
}

/// File name of SQLite's write-ahead log.
pub const WAL_FILE: &str = "bargee.db-wal";

/// Returns false for SQLite's `-shm` file. It is a shared-memory index of the write-ahead log,
/// which SQLite rebuilds.
fn is_persistent(name: &str) -> bool {
    !name.ends_with("-shm")
}

/// Returns true if `bytes` is the header of a commit frame in SQLite's write-ahead log. A frame
/// header has 24 bytes, and bytes 4 to 7 are nonzero only in the last frame of a transaction.
fn ends_transaction(bytes: &[u8]) -> bool {
    bytes.len() == 24 && bytes[4..8] != [0; 4]
}

impl<'a> Syscall<'a> {
    /// Parses an strace line of the form `name(arguments) = result`.
    fn parse(line: &'a str) -> Option<Self> {
        let (name, rest) = line.split_once('(')?;
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            return None;
        }
        // For a failed call, strace prints the error name and message after the return value.
        let (arguments, result) = rest.rsplit_once(" = ")?;
        let arguments = arguments.trim_end().strip_suffix(')')?;
        let digits = result.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(result.len());
        Some(Self { name, arguments, result: result[..digits].parse().ok() })
    }
}

/// Parses the file descriptor and path from strace arguments of the form `7</path>, ...`.
fn parse_descriptor(arguments: &str) -> Option<(u32, &str)> {
    let (descriptor, rest) = arguments.split_once('<')?;
    Some((descriptor.parse().ok()?, rest.split_once('>')?.0))
}

/// Returns all quoted strings in strace arguments. Escapes are not handled, so use this only for
/// plain paths.
fn quoted_strings(arguments: &str) -> Vec<String> {
    arguments.split('"').skip(1).step_by(2).map(str::to_owned).collect()
}

/// Decodes the first quoted string in strace arguments into bytes.
fn unescape(arguments: &str) -> Vec<u8> {
    let mut rest = arguments.split_once('"').unwrap().1.bytes().peekable();
    let mut bytes = Vec::new();
    loop {
        match rest.next().expect("the string should end with a quote") {
            b'"' => return bytes,
            b'\\' => bytes.push(match rest.next().unwrap() {
                b'n' => b'\n',
                b't' => b'\t',
                b'v' => 11,
                b'f' => 12,
                b'r' => b'\r',
                digit @ b'0'..=b'7' => {
                    let mut value = u32::from(digit - b'0');
                    for _ in 0..2 {
                        let Some(next) = rest.next_if(|byte| matches!(byte, b'0'..=b'7')) else {
                            break;
                        };
                        value = value * 8 + u32::from(next - b'0');
                    }
                    u8::try_from(value).unwrap()
                }
                other => other,
            }),
            byte => bytes.push(byte),
        }
    }
}

#[test]
fn power_cut_discards_unsynced_writes() {
    let temp_dir = tempfile::tempdir().unwrap();
    let at = temp_dir.path().to_str().unwrap();
    File::create(temp_dir.path().join("a")).unwrap().write_all(b"old").unwrap();
    let mut disk = Disk::snapshot(temp_dir.path());
    disk.replay(&format!(
        "1 pwrite64(5<{at}/a>, \"N\\\"\\1232\\n\", 5, 1) = 5\n\
         1 openat(AT_FDCWD</>, \"{at}/.b.tmp\", O_WRONLY|O_CREAT|O_TRUNC, 0600) = 6<{at}/.b.tmp>\n\
         1 write(6<{at}/.b.tmp>, \"new\", 3) = 3\n\
         2 fsync(6<{at}/.b.tmp> <unfinished ...>\n\
         1 write(9<socket:[1]>, \"x\", 1) = 1\n\
         2 <... fsync resumed>) = 0\n\
         1 rename(\"{at}/.b.tmp\", \"{at}/b\") = 0\n\
         1 fdatasync(5<{at}/a>) = ?\n"
    ));
    let mut later = Disk { syncs: Vec::new(), ..disk };
    assert_eq!(later.durable_names.keys().collect::<Vec<_>>(), ["a"]);
    later.cut_power();
    assert_eq!(fs::read(temp_dir.path().join("a")).unwrap(), b"old");
    later.replay(&format!("1 fsync(5<{at}/a>) = 0\n1 fsync(7<{at}>) = 0\n"));
    later.cut_power();
    assert_eq!(fs::read(temp_dir.path().join("a")).unwrap(), b"oN\"S2\n");
    assert_eq!(fs::read(temp_dir.path().join("b")).unwrap(), b"new");
    assert_eq!(later.syncs, ["a", ""]);
}
