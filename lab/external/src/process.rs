//! [`Process`]: a running node with its three pipes. It never blocks, and bounds what it keeps.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::message::{Message, cut};

/// The most lines, and the most bytes, that a node prints between two of its inputs.
const BURST_LINES_MAX: usize = 100_000;
const BURST_BYTES_MAX: usize = 64 << 20;
/// The most input that waits for a node to read it.
const UNREAD_BYTES_MAX: usize = 64 << 20;
/// The most of a process's standard error that goes to its log.
const LOG_BYTES_MAX: usize = 64 << 20;
/// The end of standard error that is kept for reports, and the lines of it that they show.
const TAIL_BYTES_MAX: usize = 4 << 10;
const TAIL_LINES_MAX: usize = 12;
/// The time from the end of a node's output to its exit.
const EXIT_TIME_MAX: Duration = Duration::from_secs(1);

/// The leader of a node's process group. Its input closes however this program ends, even by
/// SIGKILL, and it then kills the group. A paused group gets SIGHUP before it continues.
const GUARD: &str = "trap '' HUP; read _; kill -s KILL 0";

/// Why a node cannot go on.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// What the node did, as a clause without its subject.
    pub clause: String,
    /// Its last lines, indented under a heading; may be empty.
    pub last_lines: String,
}

/// A node's process. Dropping it kills the process and its children.
pub struct Process {
    child: Child,
    guard: Child,
    stdin: ChildStdin,
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    unsent: VecDeque<u8>,
    lines: VecDeque<Vec<u8>>,
    partial: Vec<u8>,
    last_line: Vec<u8>,
    /// The buffer of a read.
    chunk: Vec<u8>,
    /// The lines and the bytes since the last input.
    burst: (usize, usize),
    tail: Vec<u8>,
    /// The bytes of standard error, in all and at the last call of [`Process::fresh_log`].
    logged: (usize, usize),
    pub log: Option<File>,
    is_paused: bool,
}

#[derive(Clone, Copy)]
enum Pipe {
    Input,
    Output,
    Error,
}

impl Process {
    pub fn spawn(words: &[OsString]) -> io::Result<Process> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", GUARD]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut guard = shell.process_group(0).spawn()?;
        let mut command = Command::new(&words[0]);
        // Python would otherwise order a set of strings differently in each process.
        command.args(&words[1..]).env("PYTHONHASHSEED", "0").process_group(guard.id().cast_signed());
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.inspect_err(|_| drop(guard.wait()))?;
        let process = Process {
            stdin: child.stdin.take().expect("it is piped"),
            stdout: child.stdout.take(),
            stderr: child.stderr.take(),
            child,
            guard,
            unsent: VecDeque::new(),
            lines: VecDeque::new(),
            partial: Vec::new(),
            last_line: Vec::new(),
            chunk: vec![0; 16 << 10],
            burst: (0, 0),
            tail: Vec::new(),
            logged: (0, 0),
            log: None,
            is_paused: false,
        };
        rustix::io::ioctl_fionbio(&process.stdin, true)?;
        Ok(process)
    }

    /// Queues a line of input.
    pub fn send(&mut self, line: &str) -> Result<(), String> {
        if self.unsent.len() > UNREAD_BYTES_MAX {
            return Err(format!("has left more than {} MiB of its input unread", UNREAD_BYTES_MAX >> 20));
        }
        self.burst = (0, 0);
        self.unsent.extend(line.as_bytes());
        self.serve(Pipe::Input);
        Ok(())
    }

    /// Whether [`Process::take`] has something to report.
    pub fn has_news(&self) -> bool {
        !self.lines.is_empty() || self.stdout.is_none() || self.floods()
    }

    /// The next message that has arrived, with its size. Errors are clauses, as in [`Trouble`].
    pub fn take(&mut self) -> Result<Option<(Message, usize)>, String> {
        if self.floods() {
            let megabytes = BURST_BYTES_MAX >> 20;
            return Err(format!(
                "has printed over {BURST_LINES_MAX} lines or {megabytes} MiB since its last input"
            ));
        }
        let Some(line) = self.lines.pop_front() else {
            return if self.stdout.is_some() { Ok(None) } else { Err(self.ending()) };
        };
        self.last_line = line;
        let text = String::from_utf8_lossy(&self.last_line);
        let message = Message::parse(text.trim_start_matches('\u{feff}').trim());
        Ok(Some((message.map_err(|clause| format!("has printed a line that {clause}"))?, text.len())))
    }

    /// Waits for the next message until `deadline`.
    pub fn take_by(&mut self, deadline: Instant) -> Result<Option<(Message, usize)>, String> {
        while !self.has_news() {
            let Some(left) = deadline.checked_duration_since(Instant::now()) else {
                // A child of the node may still hold the pipe.
                let has_exited = self.child.try_wait().is_ok_and(|status| status.is_some());
                return if has_exited { Err(self.ending()) } else { Ok(None) };
            };
            Process::wait(&mut [self], left);
        }
        self.take()
    }

    /// Waits until a pipe of one of the processes is ready, and serves all that are.
    pub fn wait(processes: &mut [&mut Process], timeout: Duration) {
        let (mut owners, mut fds) = (Vec::new(), Vec::new());
        for (index, process) in processes.iter().enumerate() {
            let input = (!process.unsent.is_empty()).then(|| process.stdin.as_fd());
            for (pipe, fd, flags) in [
                (Pipe::Input, input, PollFlags::OUT),
                (Pipe::Error, process.stderr.as_ref().map(|it| it.as_fd()), PollFlags::IN),
                (Pipe::Output, process.stdout.as_ref().map(|it| it.as_fd()), PollFlags::IN),
            ] {
                fds.extend(fd.map(|fd| PollFd::from_borrowed_fd(fd, flags)));
                owners.extend(fd.map(|_| (index, pipe)));
            }
        }
        // After an interruption no pipe is ready, and the caller waits again.
        let _ = poll(&mut fds, Timespec::try_from(timeout).ok().as_ref());
        let ready = owners.into_iter().zip(&fds).filter(|(_, fd)| !fd.revents().is_empty());
        for (index, pipe) in ready.map(|(owner, _)| owner).collect::<Vec<_>>() {
            processes[index].serve(pipe);
        }
    }

    /// Stops or continues the process and its children. The guard must stay awake.
    pub fn pause(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) != is_paused {
            self.signal(if is_paused { Signal::STOP } else { Signal::CONT });
            let _ = kill_process(Pid::from_child(&self.guard), Signal::CONT);
        }
    }

    /// What the node has printed to standard error since the last call.
    pub fn fresh_log(&mut self) -> String {
        Process::wait(&mut [self], Duration::ZERO);
        let fresh = self.logged.0 - std::mem::replace(&mut self.logged.1, self.logged.0);
        String::from_utf8_lossy(&self.tail[self.tail.len().saturating_sub(fresh)..]).trim_end().to_owned()
    }

    /// Forgets the last lines, which belong to a life of the node that is over.
    pub fn forget_output(&mut self) {
        self.fresh_log();
        self.tail.clear();
        self.last_line.clear();
    }

    pub fn trouble(&mut self, clause: String) -> Trouble {
        self.fresh_log();
        let tail = String::from_utf8_lossy(&self.tail);
        let errors: Vec<String> = tail.lines().rev().take(TAIL_LINES_MAX).map(cut).collect();
        let unfinished = String::from_utf8_lossy(&self.partial[..self.partial.len().min(TAIL_BYTES_MAX)]);
        let mut last_lines = String::new();
        for (heading, lines) in [
            ("Its last line of output", vec![cut(String::from_utf8_lossy(&self.last_line).trim())]),
            ("Its output ends without a line break", vec![cut(&unfinished)]),
            ("Its last lines on standard error", errors),
        ] {
            if lines.iter().any(|line| !line.is_empty()) {
                last_lines += &format!("{heading}:\n");
                last_lines.extend(lines.iter().rev().map(|line| format!("  {line}\n")));
            }
        }
        Trouble { clause, last_lines }
    }

    fn floods(&self) -> bool {
        self.burst.0 > BURST_LINES_MAX || self.burst.1.max(self.partial.len()) > BURST_BYTES_MAX
    }

    /// Says how the process has ended, once its last words have arrived.
    fn ending(&mut self) -> String {
        let deadline = Instant::now() + EXIT_TIME_MAX;
        while Instant::now() < deadline {
            let (status, logged) = (self.child.try_wait(), self.logged);
            Process::wait(&mut [self], Duration::from_millis(2));
            if let (Ok(Some(status)), true) = (status, logged == self.logged) {
                return format!("has ended by itself, with {}", status.to_string().replace(':', ""));
            }
        }
        "has closed its standard output".to_owned()
    }

    fn serve(&mut self, pipe: Pipe) {
        let mut chunk = std::mem::take(&mut self.chunk);
        match pipe {
            Pipe::Input => match self.stdin.write(self.unsent.make_contiguous()) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if [ErrorKind::WouldBlock, ErrorKind::Interrupted].contains(&error.kind()) => {}
                // The end of its output tells that the node has gone.
                Err(_) => self.unsent.clear(),
            },
            Pipe::Output => match self.stdout.as_mut().map(|pipe| pipe.read(&mut chunk)) {
                Some(Ok(count @ 1..)) => self.split(&chunk[..count]),
                _ => self.stdout = None,
            },
            Pipe::Error => match self.stderr.as_mut().map(|pipe| pipe.read(&mut chunk)) {
                Some(Ok(count @ 1..)) => {
                    self.logged.0 += count;
                    let is_full = self.logged.0 > LOG_BYTES_MAX;
                    self.log.take_if(|log| is_full || log.write_all(&chunk[..count]).is_err());
                    self.tail.extend(&chunk[..count]);
                    self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES_MAX));
                }
                _ => self.stderr = None,
            },
        }
        self.chunk = chunk;
    }

    fn split(&mut self, bytes: &[u8]) {
        self.burst.1 += bytes.len();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.partial.extend(piece);
            if piece.ends_with(b"\n") {
                self.burst.0 += 1;
                self.lines.extend(
                    Some(std::mem::take(&mut self.partial)).filter(|line| !line.trim_ascii().is_empty()),
                );
            }
        }
    }

    fn signal(&self, signal: Signal) {
        // The group exists until the guard has been waited for, so its id cannot be another's.
        let _ = kill_process_group(Pid::from_child(&self.guard), signal);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // The node may have left its group.
        let _ = (self.child.kill(), self.child.wait(), self.guard.wait());
    }
}
