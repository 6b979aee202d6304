//! Tab completion in bash, the completion scripts of the other shells, and manual pages.

use std::path::Path;
use std::process::Command;

use oprc_tests::{Cli, oprc, require_program, run};

/// Runs the completion function that the script registers for `oprc`, as bash does at Tab, and
/// returns what it offers. `words` are those after `oprc` up to the cursor; bash passes each `:`
/// and `=` as a word of its own.
fn offered(words: &[&str]) -> Vec<String> {
    const SCRIPT: &str = r#"
        source <("$0" completions bash) || exit 3
        registered=$(complete -p oprc) || exit 4
        [[ $registered =~ -F\ ([^ ]+) ]] || exit 5
        COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)) COMP_LINE="$*" COMP_POINT=${#COMP_LINE}
        "${BASH_REMATCH[1]}" oprc "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
        [[ ${#COMPREPLY[@]} == 0 ]] || printf '%s\n' "${COMPREPLY[@]}"
    "#;
    let mut bash = Command::new("bash");
    bash.args(["--noprofile", "--norc", "-c", SCRIPT])
        .arg(oprc())
        .arg("oprc")
        .args(words);
    let output = bash.output().expect("bash runs");
    assert!(output.status.success(), "{words:?}: {output:#?}");
    String::from_utf8(output.stdout)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

#[test]
fn bash_completes_commands_flags_and_values() {
    assert_eq!(offered(&["depl"]), ["deploy"]);
    let all = offered(&[""]);
    for command in ["up", "host", "new", "deploy", "invoke", "class", "cluster"] {
        assert!(
            all.iter().any(|offer| offer == command),
            "{command} in {all:?}"
        );
    }
    assert!(
        !all.iter().any(|offer| offer == "test-server-process"),
        "{all:?}"
    );
    assert_eq!(offered(&["deploy", "--mani"]), ["--manifest"]);
    assert_eq!(offered(&["class", "ls", "--output", "j"]), ["json"]);
    assert_eq!(offered(&["cluster", "doc"]), ["doctor"]);
}

#[test]
fn unknown_shell_is_rejected() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        let complaint = Cli::run(&["completions", "tcsh"], scratch.path(), &[], None)
            .await
            .fails(2);
        assert!(
            complaint.contains("bash") && complaint.contains("zsh"),
            "{complaint}"
        );
    });
}

#[test]
fn manual_pages_are_printed_and_written() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        let page = |args: &'static [&'static str]| Cli::run(args, scratch.path(), &[], None);
        assert!(page(&["man"]).await.ok().contains(".TH oprc 1"));
        assert!(
            page(&["man", "deploy"])
                .await
                .ok()
                .contains(".TH oprc-deploy 1")
        );
        assert!(
            page(&["man", "key", "create"])
                .await
                .ok()
                .contains(".TH oprc-key-create 1")
        );
        assert!(page(&["man", "fly"]).await.fails(2).contains("fly"));
        page(&["man", "--dir", "."]).await.ok();
        for name in ["oprc.1", "oprc-up.1", "oprc-invoke.1", "oprc-key-create.1"] {
            assert!(scratch.path().join(name).is_file(), "{name}");
        }
        assert!(!scratch.path().join("oprc-test-server-process.1").exists());
        assert!(
            page(&["man", "--dir", "absent"])
                .await
                .fails(1)
                .contains("absent")
        );
    });
}

/// Whether `shell` accepts the script.
fn parses(shell: &str, flag: &str, script: &Path) -> bool {
    let done = Command::new(shell).arg(flag).arg(script).output().unwrap();
    done.status.success() && done.stderr.is_empty()
}

#[test]
#[ignore = "needs zsh and fish"]
fn zsh_and_fish_accept_their_scripts() {
    run(async {
        let scratch = tempfile::tempdir().unwrap();
        for (shell, flag, mark) in [
            ("zsh", "-n", "#compdef oprc"),
            ("fish", "--no-execute", "complete -c oprc"),
        ] {
            require_program(shell, &["--version"]);
            let script = Cli::run(&["completions", shell], scratch.path(), &[], None)
                .await
                .ok();
            assert!(script.contains(mark), "{script}");
            let file = scratch.path().join(shell);
            std::fs::write(&file, script).unwrap();
            assert!(parses(shell, flag, &file), "{shell} does not take it");
        }
    });
}
