//! Completes class names from the server that the command line, the environment or the settings file names.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use clap_complete::engine::CompletionCandidate;
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::class_names;
use crate::client::Client;
use crate::settings_file;

/// The shell does not react until the request ends. If it takes longer, there are no completions.
const TIMEOUT: Duration = Duration::from_millis(300);

/// The deployed classes whose names begin with `word`, once with each of the `endings`. `words` is the whole command
/// line. Any error means that there are no completions, because the user is typing.
pub(super) fn complete(
    word: &OsStr,
    endings: &[&'static str],
    words: &[OsString],
) -> Vec<CompletionCandidate> {
    let Some(prefix) = word
        .to_str()
        .filter(|word| !word.starts_with('-') && !word.contains('/'))
    else {
        return Vec::new();
    };
    let classes = deployed(prefix, words).unwrap_or_default();
    let texts = classes
        .iter()
        .flat_map(|class| endings.iter().map(move |ending| format!("{class}{ending}")));
    texts.map(CompletionCandidate::new).collect()
}

fn deployed(prefix: &str, words: &[OsString]) -> Option<Vec<String>> {
    let client = Client::new(&settings_file::client_args(finished(words))?).ok()?;
    let runtime = Builder::new_current_thread().enable_all().build().ok()?;
    let classes = runtime
        .block_on(async { timeout(TIMEOUT, class_names::with_prefix(&client, prefix)).await });
    // a lookup of the server's name can take seconds, and dropping the runtime would wait for it
    runtime.shutdown_background();
    classes.ok()?.ok()
}

/// The words of a line without the last one, which is being typed, and without the flag that it may belong to. Neither
/// would parse.
fn finished(words: &[OsString]) -> &[OsString] {
    let is_flag = |word: &OsString| {
        word.to_str()
            .is_some_and(|word| word.starts_with('-') && !word.contains('='))
    };
    match words {
        [finished @ .., flag, _] if is_flag(flag) => finished,
        [finished @ .., _] => finished,
        [] => words,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread::{self, JoinHandle};

    use serde_json::json;

    use super::*;

    /// The completions of `Cou` in a line that names the server at `listener`.
    fn completions(listener: &TcpListener, endings: &[&'static str]) -> Vec<String> {
        let url = format!("http://{}", listener.local_addr().unwrap());
        let line = ["oprc", "get", "--server", &url, "Cou"].map(OsString::from);
        let found = complete(OsStr::new("Cou"), endings, &line);
        found
            .iter()
            .map(|completion| completion.get_value().to_str().unwrap().to_owned())
            .collect()
    }

    /// Responds to one request with classes of these names, and returns the request.
    fn serve(listener: &TcpListener, classes: &[&str]) -> JoinHandle<String> {
        let server = listener.try_clone().unwrap();
        let items: Vec<_> = classes
            .iter()
            .map(|class| json!({ "class": class, "version": 1 }))
            .collect();
        let body = json!({ "items": items, "next": null }).to_string();
        thread::spawn(move || {
            let mut connection = server.accept().unwrap().0;
            let mut request = [0; 1_024];
            let length = connection.read(&mut request).unwrap();
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            connection.write_all((head + &body).as_bytes()).unwrap();
            String::from_utf8_lossy(&request[..length]).into_owned()
        })
    }

    #[test]
    fn classes_are_read_from_the_server_of_the_line() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let serving = serve(&listener, &["Counter"]);
        assert_eq!(completions(&listener, &["", "/"]), ["Counter", "Counter/"]);
        let request = serving.join().unwrap();
        assert!(
            request.starts_with("GET /api/v1/classes?prefix=Cou&"),
            "{request}"
        );
    }

    /// The shell would insert them into the command line, which the user then runs.
    #[test]
    fn texts_that_are_not_names_of_matching_classes_are_not_offered() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let names = [
            "Cou;id",
            "Cou$(id)",
            "Cou`id`",
            "Cou nt",
            "Cou\nnt",
            "Cou\u{1b}[2J",
            "Cou/a",
            "Other",
            "",
            "Counter",
        ];
        let serving = serve(&listener, &names);
        assert_eq!(completions(&listener, &[""]), ["Counter"]);
        serving.join().unwrap();
    }

    #[test]
    fn unfinished_flag_is_left_out() {
        let line = ["oprc", "deploy", "--server=http://h:1", "--class", "Cou"].map(OsString::from);
        assert_eq!(finished(&line), &line[..3]);
        assert_eq!(finished(&line[..4]), &line[..3]);
    }

    #[test]
    fn server_without_a_response_gives_no_completions() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(completions(&listener, &[""]).is_empty());
    }
}
