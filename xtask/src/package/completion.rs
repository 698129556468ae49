//! Generates bash, zsh and fish completions from help texts.

use std::fmt::Write;

/// A subcommand of `redoubt`.
pub struct Command {
    /// The name of the subcommand.
    pub name: String,
    /// The one-line description.
    pub summary: String,
    /// The options and their descriptions.
    pub options: Vec<(String, String)>,
}

/// The prefixes of the symlink names that `redoubt` recognizes.
const PREFIXES: [&str; 2] = ["redis-", "valkey-"];

/// Generates the bash completion for `redoubt` and its symlinks.
pub fn bash(commands: &[Command]) -> String {
    let mut cases = String::new();
    for command in commands {
        let words: Vec<&str> = command.options.iter().map(|(name, _)| name.as_str()).collect();
        let _ = writeln!(cases, "    {}) words='{}' ;;", command.name, words.join(" "));
    }
    let names: Vec<&str> = commands.iter().map(|command| command.name.as_str()).collect();
    format!(
        "# Completion of redoubt and of the names that links give it.\n\
         _redoubt() {{\n    \
         local word=${{COMP_WORDS[COMP_CWORD]}} name=${{COMP_WORDS[0]##*/}} words=\n    \
         case $name in\n    \
         redis-* | valkey-*) name=${{name#*-}} ;;\n    \
         *) name=; ((COMP_CWORD > 1)) && name=${{COMP_WORDS[1]}} ;;\n    \
         esac\n    \
         case $name in\n    \
         '') words='{} --help --version' ;;\n\
         {cases}    \
         esac\n    \
         [[ -z $name || $word == -* ]] && COMPREPLY=($(compgen -W \"$words\" -- \"$word\"))\n\
         }}\n\
         complete -o default -F _redoubt redoubt{}\n",
        names.join(" "),
        links(commands)
    )
}

/// Generates the zsh completion.
pub fn zsh(commands: &[Command]) -> String {
    let mut cases = String::new();
    for command in commands {
        let words = described(command.options.iter().map(|(name, text)| (name, text)));
        let _ = writeln!(cases, "{}) choices=({words}) ;;", command.name);
    }
    let names = described(commands.iter().map(|command| (&command.name, &command.summary)));
    format!(
        "#compdef redoubt{}\n\
         local name=${{words[1]:t}}\n\
         local -a choices\n\
         case $name in\n\
         redis-*|valkey-*) name=${{name#*-}} ;;\n\
         *) name=; ((CURRENT > 2)) && name=$words[2] ;;\n\
         esac\n\
         case $name in\n\
         '') choices=({names}) ;;\n\
         {cases}\
         esac\n\
         _describe redoubt choices\n\
         [[ -n $name ]] && _files\n",
        links(commands)
    )
}

/// Generates the fish completion.
pub fn fish(commands: &[Command]) -> String {
    let mut text = "# Completion of redoubt.\n".to_owned();
    for Command { name, summary, options } in commands {
        let _ = writeln!(
            text,
            "complete -c redoubt -n __fish_use_subcommand -f -a {name} -d {}",
            quoted(summary)
        );
        for (option, meaning) in options {
            let (kind, word) = match option.strip_prefix("--") {
                Some(long) => ("-l", long),
                None if option.len() == 2 => ("-s", &option[1..]),
                None => ("-o", &option[1..]),
            };
            let _ = writeln!(
                text,
                "complete -c redoubt -n '__fish_seen_subcommand_from {name}' {kind} {word} -d {}",
                quoted(meaning)
            );
        }
    }
    text
}

/// Returns the possible symlink names, each preceded by a space.
fn links(commands: &[Command]) -> String {
    let others = commands.iter().filter(|command| command.name != "up");
    let names =
        others.flat_map(|command| PREFIXES.map(|start| format!(" {start}{}", command.name)));
    names.collect()
}

/// Formats words and their descriptions for `_describe`.
fn described<'a>(words: impl Iterator<Item = (&'a String, &'a String)>) -> String {
    let words = words.map(|(word, meaning)| {
        let word = word.replace(':', "\\:");
        quoted(&if meaning.is_empty() { word } else { format!("{word}:{meaning}") })
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Quotes arbitrary text for all three shells.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}
