//! CLIENT REPLY, NO-EVICT, NO-TOUCH, CAPA and IMPORT-SOURCE: per-connection options.

use super::{OTHERS, OWN};
use engine::connections::client::ClientFlag;
use engine::connections::session::ReplyMode;
use engine::{Args, Command, CommandError, CommandResult, Context};
use spec::{Arg, CommandSpec, EndpointRoute, Group, ReplyShape};

const ON_OFF: &[Arg] = &[Arg::one_of("enabled", &[Arg::word("on", "ON"), Arg::word("off", "OFF")])];

pub(super) const REPLY: Command = Command {
    spec: CommandSpec {
        name: "reply",
        since: "3.2.0",
        group: Group::Connection,
        summary: "Turns replies on or off. SKIP suppresses the reply to the next command.",
        flags: OWN,
        args: &[Arg::one_of(
            "on_off_skip",
            &[Arg::word("on", "ON"), Arg::word("off", "OFF"), Arg::word("skip", "SKIP")],
        )],
        reply: &[ReplyShape::Status("OK, for ON only.")],
        ..CommandSpec::EMPTY
    },
    run: reply,
    subcommands: &[],
};

pub(super) const NO_EVICT: Command = Command {
    spec: CommandSpec {
        name: "no-evict",
        since: "7.0.0",
        group: Group::Connection,
        summary: "Sets whether the connection is exempt from client eviction.",
        flags: OTHERS,
        args: ON_OFF,
        reply: &[ReplyShape::Status("OK")],
        endpoint: EndpointRoute::Local,
        ..CommandSpec::EMPTY
    },
    run: no_evict,
    subcommands: &[],
};

pub(super) const NO_TOUCH: Command = Command {
    spec: CommandSpec {
        name: "no-touch",
        since: "7.2.0",
        group: Group::Connection,
        summary: "Sets whether the connection reads keys without updating their last access time.",
        flags: OWN,
        args: ON_OFF,
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: no_touch,
    subcommands: &[],
};

pub(super) const CAPA: Command = Command {
    spec: CommandSpec {
        name: "capa",
        since: "8.0.0",
        group: Group::Connection,
        summary: "Declares client capabilities. With `redirect`, a replica replies with REDIRECT host:port.",
        flags: OWN,
        args: &[Arg::bytes("capability").multiple()],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: capa,
    subcommands: &[],
};

pub(super) const IMPORT_SOURCE: Command = Command {
    spec: CommandSpec {
        name: "import-source",
        since: "8.1.0",
        summary: "Sets whether the connection sees expired keys while the server is in `import-mode`.",
        ..NO_TOUCH.spec
    },
    run: import_source,
    subcommands: &[],
};

fn import_source(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let is_on = on_off(args);
    let settings = cx.node.settings();
    let is_importing = settings.import_mode.get() || settings.import_exclusive.get();
    if !matches!(is_on, Ok(false)) && !is_importing {
        return Err(CommandError::text("ERR Server is not in import mode"));
    }
    cx.session.info.set(ClientFlag::ImportSource, is_on?);
    cx.reply.ok();
    Ok(())
}

fn reply(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    if args.take_token("on") {
        cx.session.reply_mode = ReplyMode::On;
        cx.reply.ok();
    } else if args.take_token("off") {
        cx.session.reply_mode = ReplyMode::Off;
    } else if args.take_token("skip") {
        if cx.session.reply_mode != ReplyMode::Off {
            cx.session.reply_mode = ReplyMode::SkipNext;
        }
    } else {
        return Err(CommandError::Syntax);
    }
    Ok(())
}

fn on_off(args: &mut Args<'_>) -> Result<bool, CommandError> {
    let on = args.take_token("on");
    if on || args.take_token("off") { Ok(on) } else { Err(CommandError::Syntax) }
}

fn no_evict(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.session.info.set(ClientFlag::NoEvict, on_off(args)?);
    cx.reply.ok();
    Ok(())
}

fn no_touch(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.session.no_touch = on_off(args)?;
    cx.session.info.set(ClientFlag::NoTouch, cx.session.no_touch);
    cx.reply.ok();
    Ok(())
}

fn capa(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    while let Some(word) = args.next() {
        // Unknown capabilities are ignored for forward compatibility.
        if word.eq_ignore_ascii_case(b"redirect") {
            cx.session.info.set(ClientFlag::AcceptsRedirect, true);
            cx.node.enable_redirects();
        }
    }
    cx.reply.ok();
    Ok(())
}
