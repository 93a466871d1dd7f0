//! Passwords that are typed, and not shown.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use synod_cli_support::Failure;
use synod_client::User;

/// The user for the values of a pair of flags such as `--user` and `--password`. Prompts for the
/// password if neither has it.
pub fn user(user: Option<&str>, password: Option<&str>, prompt: &str) -> Result<Option<User>, Failure> {
    let Some(user) = user.filter(|user| !user.is_empty()) else { return Ok(None) };
    let (name, password) = match (password, user.split_once(':')) {
        (Some(password), _) if !password.is_empty() => (user, password.to_owned()),
        (_, Some((name, password))) => (name, password.to_owned()),
        (_, None) => (user, ask(prompt)?),
    };
    Ok(Some(User::new(name, password)))
}

/// Prompts for a password at the terminal. Without a terminal, the password is the next line of
/// standard input.
pub fn ask(prompt: &str) -> Result<String, Failure> {
    if !io::stdin().is_terminal() {
        let password = read_line()?;
        if password.is_empty() {
            return Err(Failure::usage(
                "cannot prompt for the password without a terminal: pass it as NAME:PASSWORD, in its \
                 flag or variable, or as a line of standard input",
            ));
        }
        return Ok(password);
    }

    let failed = |error: io::Error| Failure::internal(format!("the password cannot be read: {error}"));
    eprint!("{prompt}");
    io::stderr().flush().map_err(failed)?;
    let hidden = Hidden::new().map_err(failed)?;
    let read = read_line();
    drop(hidden);
    eprintln!();
    read
}

/// Prompts for a new password, and again to confirm it.
pub fn ask_twice(name: &str) -> Result<String, Failure> {
    let password = ask(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::usage("empty password"));
    }
    if ask(&format!("Type password of {name} again for confirmation: "))? != password {
        return Err(Failure::usage("given passwords are different"));
    }
    Ok(password)
}

/// The longest line with a password. Standard input may be a file without any line end.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// The first line of standard input.
pub fn read_line() -> Result<String, Failure> {
    let mut line = String::new();
    let read = io::Read::take(io::stdin().lock(), LINE_BYTES_MAX + 1).read_line(&mut line);
    read.map_err(|error| Failure::usage(format!("the password cannot be read: {error}")))?;
    if line.len() as u64 > LINE_BYTES_MAX {
        let problem = format!("expected a password of at most {LINE_BYTES_MAX} bytes, found a longer line");
        return Err(Failure::usage(problem));
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// The terminal does not show the typed text until this is dropped. It holds the settings to
/// restore.
struct Hidden(Termios);

impl Hidden {
    fn new() -> io::Result<Hidden> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(io::stdin(), OptionalActions::Flush, &hidden)?;
        Ok(Hidden(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // This fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
