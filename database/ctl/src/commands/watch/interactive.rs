//! `synod watch -i`: each line of standard input starts a watch or requests progress.

use std::cell::RefCell;
use std::ffi::OsString;
use std::rc::Rc;

use clap::Parser;
use synod_cli_support::{Exit, Failure, note};
use synod_client::Client;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};

use super::Target;
use super::session::Session;
use super::sink::{run_for_each, show};
use crate::commands::txn::words;
use crate::format::Printer;

/// The most watches of one run of the command.
const WATCHES_MAX: usize = 1024;
/// The longest line, with its end. Standard input may be a file without any line end.
const LINE_BYTES_MAX: u64 = 4 << 20;

/// A `watch` line, without its first word.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true)]
struct WatchLine {
    #[command(flatten)]
    target: Target,
}

/// The watches that the lines have started.
struct Watches {
    /// For each watch, the channel that makes it request a progress notification.
    progress: Vec<mpsc::Sender<()>>,
    tasks: JoinSet<Result<(), Failure>>,
}

/// Runs until the end of standard input. A watch that the server cancels ends alone.
pub async fn run(client: Client, printer: Printer<'static>) -> Result<Exit, Failure> {
    LocalSet::new().run_until(follow(Rc::new(client), Rc::new(RefCell::new(printer)))).await
}

/// Reads and executes lines, until the input ends or a watch fails.
async fn follow(client: Rc<Client>, printer: Rc<RefCell<Printer<'static>>>) -> Result<Exit, Failure> {
    let mut lines = BufReader::new(tokio::io::stdin()).take(LINE_BYTES_MAX + 1).lines();
    let mut watches = Watches { progress: Vec::new(), tasks: JoinSet::new() };
    let mut has_input = false;
    loop {
        let line = tokio::select! {
            line = lines.next_line() => line,
            Some(ended) = watches.tasks.join_next() => {
                ended.map_err(|error| Failure::internal(error.to_string()))??;
                continue;
            }
        };
        // The reader's limit is renewed for each line, so it runs out only in one that is too long.
        if lines.get_ref().limit() == 0 {
            let most = LINE_BYTES_MAX >> 20;
            return Err(Failure::usage(format!("expected lines of at most {most} MiB, found a longer one")));
        }
        lines.get_mut().set_limit(LINE_BYTES_MAX + 1);
        let line = line.map_err(|error| Failure::usage(format!("reading standard input: {error}")))?;
        let Some(line) = line else {
            let empty = "standard input is empty: expected lines such as `watch greeting`";
            return if has_input { Ok(Exit::Fine) } else { Err(Failure::usage(empty)) };
        };
        has_input = true;
        watches.execute(&line, &client, &printer).await;
    }
}

impl Watches {
    /// Executes one line. An invalid one is reported and skipped.
    async fn execute(&mut self, line: &str, client: &Rc<Client>, printer: &Rc<RefCell<Printer<'static>>>) {
        let words = match words::split(line) {
            Ok(words) => words,
            Err(problem) => {
                note!("Invalid command {line} ({problem})");
                return;
            }
        };
        match words.first().and_then(|word| word.to_str()) {
            Some("watch") if self.progress.len() >= WATCHES_MAX => {
                note!("the limit of {WATCHES_MAX} watches is reached")
            }
            Some("watch") => match begin(client, words[1..].to_vec()).await {
                Ok((session, command)) => {
                    self.progress.push(session.progress_requests());
                    self.tasks.spawn_local(watch(Rc::clone(client), Rc::clone(printer), session, command));
                }
                Err(problem) => note!("Invalid command {line} ({problem})"),
            },
            Some("progress") => self.request_progress(),
            _ => note!("Invalid command {line} (watch and progress supported)"),
        }
    }

    fn request_progress(&mut self) {
        self.progress.retain(|watch| !watch.is_closed());
        for watch in &self.progress {
            // This fails if enough progress requests are waiting, which will be answered.
            let _ = watch.try_send(());
        }
    }
}

/// Parses the arguments of a `watch` line. Returns the watch, which does not run yet, and the
/// command to run for each of its events, which may be empty.
async fn begin(client: &Client, words: Vec<OsString>) -> Result<(Session, Vec<String>), String> {
    let line: WatchLine = crate::cli::parse_script_line(words).map_err(|error| error.kind().to_string())?;
    let request = line.target.request(client).await.map_err(|failure| failure.message.unwrap_or_default())?;
    Ok((Session::new(request), line.target.command))
}

async fn watch(
    client: Rc<Client>,
    printer: Rc<RefCell<Printer<'static>>>,
    mut session: Session,
    command: Vec<String>,
) -> Result<(), Failure> {
    let each = async |answer| {
        show(&mut printer.borrow_mut(), &answer)?;
        run_for_each(&command, &answer).await
    };
    session.run(&client, each).await
}
