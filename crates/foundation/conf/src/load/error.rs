//! Errors and warnings from loading a configuration.

use super::Origin;
use crate::plain::ValueError;
use crate::row::Part;
use std::fmt;
use std::path::PathBuf;

/// The reason why a configuration is rejected.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A line is invalid.
    #[error(
        "\n*** FATAL CONFIG FILE ERROR (Redoubt {}) ***\n{}, at line {line_number}\n>>> '{line}'\n{reason}",
        env!("CARGO_PKG_VERSION"),
        OriginDisplay(origin)
    )]
    Line {
        /// The source of the line.
        origin: Origin,
        /// The line number, starting at 1.
        line_number: usize,
        /// The text of the line.
        line: String,
        /// The reason why the line is invalid.
        reason: LineError,
    },
    /// The main file cannot be read.
    #[error("Cannot open the configuration file '{path}': {}", base::reason(source), path = path.display())]
    Open {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
}

struct OriginDisplay<'a>(&'a Origin);

impl fmt::Display for OriginDisplay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Origin::File(path) => write!(f, "Reading the configuration file {}", path.display()),
            Origin::Stdin => f.write_str("Reading the configuration from standard input"),
            Origin::Arguments => f.write_str("Reading the configuration from the command line"),
        }
    }
}

/// The reason why a line is invalid.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// A quote is not closed.
    #[error("Unbalanced quotes in configuration line")]
    Quotes,
    /// The directive is unknown or has the wrong number of arguments.
    #[error("Bad directive or wrong number of arguments")]
    Directive,
    /// The directive is a setting of the named module.
    #[error(
        "Cannot apply a setting of the module '{0}': Redoubt does not load modules. Remove the line if \
         the server can run without the module"
    )]
    Module(String),
    /// The value is invalid.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// A `sentinel` line is given to a server that runs no sentinel.
    #[error("sentinel directive while not in sentinel mode")]
    NotSentinel,
    /// Another component rejected the line with this message.
    #[error("{0}")]
    Refused(String),
    /// Includes are recursive or too numerous.
    #[error("too many included files")]
    Includes,
    /// An included file cannot be read.
    #[error("cannot open the configuration file '{path}': {}", base::reason(source), path = path.display())]
    Include {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
}

/// A problem that is reported to the user but does not prevent startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The directive configures a feature that is not implemented.
    NotBuilt {
        /// The canonical name of the directive.
        directive: &'static str,
        /// The unimplemented feature.
        part: Part,
        /// The line number.
        line_number: usize,
    },
    /// An argument of a built-in module has no corresponding setting.
    ModuleArgument {
        /// The name of the argument.
        name: String,
        /// The line number.
        line_number: usize,
    },
    /// The directive is obsolete or a known misspelling.
    Retired {
        /// The directive as written.
        directive: &'static str,
        /// A hint on what to use instead.
        advice: &'static str,
        /// The line number.
        line_number: usize,
    },
}

impl Warning {
    /// Returns the directive that caused the warning.
    pub fn directive(&self) -> &'static str {
        match self {
            Warning::NotBuilt { directive, .. } | Warning::Retired { directive, .. } => directive,
            Warning::ModuleArgument { .. } => "loadmodule",
        }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::NotBuilt { directive, part, line_number } => {
                write!(f, "Configuration line {line_number}: '{directive}' has no effect: ")?;
                write!(f, "not implemented ({part})")
            }
            Warning::ModuleArgument { name, line_number } => {
                write!(f, "Configuration line {line_number}: module argument '{name}' is ignored")
            }
            Warning::Retired { directive, advice, line_number } => {
                write!(f, "Configuration line {line_number}: '{directive}' is ignored: {advice}")
            }
        }
    }
}
