//! The commands of a page, with the output that it shows.
//!
//! In a `console` block, lines that start with `$ ` are commands, and the other lines are their output. A `bash` block
//! is one command that stops at its first failing step. An HTML comment right before a block controls the test: `<!--
//! before: COMMANDS -->` sets up the block's prerequisites, and `<!-- not run: REASON -->` skips the block.

/// One command as written in the page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    pub(crate) text: String,
    /// Its output; empty if the page shows none.
    pub(super) shown: String,
}

/// One block of commands.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Block {
    Run(Vec<Command>),
    /// A skipped block, with the reason.
    Left(String),
}

/// All blocks of commands in a page, in its order.
///
/// # Panics
/// A comment says `not run` without a reason.
pub(super) fn blocks(page: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut comment = "";
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.strip_prefix("```") {
            let body: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            match language {
                "console" => blocks.push(block(comment, parse_console_block(&body))),
                "bash" => {
                    blocks.push(block(comment, vec![Command::silent(format!("(set -e\n{}\n)", body.join("\n")))]))
                }
                _ => {}
            }
        }
        comment = line.strip_prefix("<!-- ").and_then(|line| line.strip_suffix(" -->")).unwrap_or_default();
    }
    blocks
}

/// The blocks of a page, for a test that runs each in its own way.
///
/// # Panics
/// The page has another number of blocks, or one that is not run.
pub(crate) fn runnable_blocks<const COUNT: usize>(page: &str) -> [Vec<Command>; COUNT] {
    let commands = |block| match block {
        Block::Run(commands) => commands,
        Block::Left(reason) => panic!("{reason}"),
    };
    blocks(page).into_iter().map(commands).collect::<Vec<_>>().try_into().unwrap()
}

/// Removes the section that has the second-level heading `heading`.
pub(super) fn without_section(page: &str, heading: &str) -> String {
    let sections = page.split("\n## ").filter(|section| section.lines().next() != Some(heading));
    sections.collect::<Vec<_>>().join("\n## ")
}

/// The section that has the second-level heading `heading`.
///
/// # Panics
/// The page has no such section.
pub(super) fn section<'a>(page: &'a str, heading: &str) -> &'a str {
    page.split("\n## ").find(|section| section.lines().next() == Some(heading)).expect(heading)
}

fn block(comment: &str, mut commands: Vec<Command>) -> Block {
    if let Some(reason) = comment.strip_prefix("not run:") {
        assert!(!reason.trim().is_empty(), "a block that is not run needs a reason");
        return Block::Left(reason.trim().to_owned());
    }
    if let Some(before) = comment.strip_prefix("before:") {
        commands.insert(0, Command::silent(before.trim().to_owned()));
    }
    Block::Run(commands)
}

/// The commands of a `console` block. A command spans several lines if it has a trailing backslash or a here-document.
fn parse_console_block(body: &[&str]) -> Vec<Command> {
    let mut commands: Vec<Command> = Vec::new();
    for line in body {
        match (line.strip_prefix("$ "), commands.last_mut()) {
            (Some(text), _) => commands.push(Command::silent(text.to_owned())),
            (None, Some(last)) if last.continues() => last.text += &format!("\n{line}"),
            (None, Some(last)) => last.shown += &format!("{line}\n"),
            (None, None) => panic!("a console block begins with `$ `, not with: {line}"),
        }
    }
    commands
}

impl Command {
    pub(super) fn silent(text: String) -> Self {
        Self { text, shown: String::new() }
    }

    fn continues(&self) -> bool {
        let lacks_end = self.text.contains("<<'EOF'") && !self.text.ends_with("\nEOF");
        self.shown.is_empty() && (self.text.ends_with('\\') || lacks_end)
    }

    /// Whether the page asks the reader to wait before this command succeeds.
    pub(crate) fn needs_wait(&self) -> bool {
        self.text.contains("after a few seconds")
    }

    /// Whether `printed` and the exit code match the page. The comparison is by word; a word with `...` matches any
    /// number of words.
    pub(crate) fn matches_output(&self, printed: &str, code: i32) -> bool {
        let words = |text: &'_ str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let succeeds = !self.shown.starts_with("error[");
        succeeds == (code == 0) && (self.shown.is_empty() || match_words(&words(&self.shown), &words(printed)))
    }
}

fn match_words(shown: &[String], printed: &[String]) -> bool {
    match (shown.split_first(), printed.split_first()) {
        (None, first) => first.is_none(),
        (Some((word, rest)), _) if word.contains("...") => {
            (0..=printed.len()).any(|skipped| match_words(rest, &printed[skipped..]))
        }
        (Some((word, rest)), Some((first, others))) => word == first && match_words(rest, others),
        (Some(_), None) => false,
    }
}

#[test]
fn page_parses_into_commands_and_expected_output() {
    let page = "text\n<!-- before: touch f -->\n```console\n$ ls \\\n  f   # one\nf\n$ cat <<'EOF'\na\nEOF\na\n```\n\
                <!-- not run: slow -->\n```bash\nx\n```\n```yaml\na: 1\n```\n```bash\na\nb\n```\n";
    let command = |text: &str, shown: &str| Command { text: text.to_owned(), shown: shown.to_owned() };
    let first =
        vec![command("touch f", ""), command("ls \\\n  f   # one", "f\n"), command("cat <<'EOF'\na\nEOF", "a\n")];
    let last = vec![command("(set -e\na\nb\n)", "")];
    assert_eq!(blocks(page), [Block::Run(first), Block::Left("slow".to_owned()), Block::Run(last)]);

    let status = command("dbfs status", "healthy  ... files\n...\n  a1  live\n");
    assert!(status.matches_output("healthy 3 files\nnames\n  s1 live\n  a1   live\n", 0));
    assert!(
        !status.matches_output("healthy 3 files\n  a1 dead\n", 0)
            && !status.matches_output("healthy 3 files\n  a1 live\n", 1)
    );
    assert!(command("x", "error[E_X]: ...\n").matches_output("error[E_X]: no\nhint: yes\n", 1));
}

#[test]
fn section_is_removed_with_its_subsections() {
    assert_eq!(without_section("# T\n## A\na\n### B\nb\n## A too\nc\n", "A"), "# T\n## A too\nc\n");
}
