//! CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO: client-side caching for a connection.

use super::OWN;
use super::tracking_mode::{TrackingMode, TrackingOptions};
use engine::connections::tracking::flag;
use engine::{Args, Command, CommandResult, Context, Session};
use spec::{Arg, CommandSpec, Group, ReplyShape};

pub(super) const TRACKING: Command = Command {
    spec: CommandSpec {
        name: "tracking",
        since: "6.0.0",
        group: Group::Connection,
        summary: "Enables or disables invalidation messages for keys that the connection reads or that match a prefix.",
        complexity: "O(1), plus O(N) in the connection's prefixes.",
        flags: OWN,
        args: &[
            Arg::one_of("status", &[Arg::word("on", "ON"), Arg::word("off", "OFF")]),
            Arg::integer("client-id").token("REDIRECT").optional(),
            Arg::bytes("prefix").token("PREFIX").optional().multiple_token(),
            Arg::word("bcast", "BCAST").optional(),
            Arg::word("optin", "OPTIN").optional(),
            Arg::word("optout", "OPTOUT").optional(),
            Arg::word("noloop", "NOLOOP").optional(),
        ],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: tracking,
    subcommands: &[],
};

pub(super) const CACHING: Command = Command {
    spec: CommandSpec {
        name: "caching",
        since: "6.0.0",
        group: Group::Connection,
        summary: "Sets whether the keys read by the next command are tracked, in OPTIN or OPTOUT mode.",
        flags: OWN,
        args: &[Arg::one_of("mode", &[Arg::word("yes", "YES"), Arg::word("no", "NO")])],
        reply: &[ReplyShape::Status("OK")],
        ..CommandSpec::EMPTY
    },
    run: caching,
    subcommands: &[],
};

pub(super) const GETREDIR: Command = Command {
    spec: CommandSpec {
        name: "getredir",
        since: "6.0.0",
        group: Group::Connection,
        summary: "Returns the ID of the connection that receives this connection's invalidation messages.",
        flags: OWN,
        reply: &[ReplyShape::Integer(
            "The ID, 0 if messages are not redirected, or -1 if tracking is off.",
        )],
        ..CommandSpec::EMPTY
    },
    run: get_redirect,
    subcommands: &[],
};

pub(super) const TRACKINGINFO: Command = Command {
    spec: CommandSpec {
        name: "trackinginfo",
        since: "6.2.0",
        group: Group::Connection,
        summary: "Returns the tracking settings of the connection.",
        flags: OWN,
        reply: &[ReplyShape::Map("`flags`, `redirect` and `prefixes`.")],
        ..CommandSpec::EMPTY
    },
    run: tracking_info,
    subcommands: &[],
};

fn tracking(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let exists = |id| cx.node.connections().clients().get(id).is_some();
    if let Some(TrackingOptions { flags, redirect, prefixes }) =
        mode(cx.session).parse(args, exists)?
    {
        cx.node.connections().tracking().begin(
            cx.node.telemetry().access_flags(),
            cx.session,
            flags,
            redirect,
            &prefixes,
        );
    } else {
        cx.node.connections().tracking().end(cx.node.telemetry().access_flags(), cx.session);
    }
    cx.reply.ok();
    Ok(())
}

fn caching(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let info = &cx.session.info;
    mode(cx.session).check_caching(args)?;
    info.add_tracking(flag::CACHING);
    cx.reply.ok();
    Ok(())
}

fn mode(session: &Session) -> TrackingMode<'_> {
    TrackingMode {
        flags: session.info.tracking(),
        redirect: session.info.redirect(),
        prefixes: &session.prefixes,
    }
}

fn get_redirect(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    cx.reply.integer(mode(cx.session).redirect_id());
    Ok(())
}

fn tracking_info(cx: &mut Context<'_>, _args: &mut Args<'_>) -> CommandResult {
    mode(cx.session).write(&mut cx.reply);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use engine::Session;
    use engine::connections::mailbox::{Message, Via};
    use std::mem::swap;

    /// Returns the messages sent since the last call: the recipient, whether it was redirected, and the content (`_` is
    /// null).
    fn mail(server: &Server) -> Vec<(u64, bool, String)> {
        let mail = server.node().connections().loops().mailboxes()[0].take();
        let pushes = mail.into_iter().filter_map(|message| match message {
            Message::Push(push) => Some(push),
            _ => None,
        });
        let text = |bytes: &[u8]| {
            let lines = String::from_utf8_lossy(bytes).into_owned();
            let words =
                lines.split("\r\n").filter(|l| !l.is_empty() && !l.starts_with(['$', '*', '>']));
            words.collect::<Vec<_>>().join(" ")
        };
        let row = |push: engine::connections::mailbox::Push| match push.via {
            Via::Tracking(redirected, _) => (push.clients[0], redirected, text(&push.resp3)),
            other => panic!("{other:?}"),
        };
        pushes.map(row).collect()
    }

    fn sent(rows: &[(u64, bool, &str)]) -> Vec<(u64, bool, String)> {
        rows.iter().map(|&(id, redirected, words)| (id, redirected, words.to_owned())).collect()
    }

    /// Runs lines as another connection.
    fn other(server: &mut Server, session: &mut Session, lines: &[&str]) {
        swap(&mut server.session, session);
        for line in lines {
            let _reply = server.line(line);
        }
        swap(&mut server.session, session);
    }

    #[test]
    fn options_are_checked_as_redis_does() {
        let mut server = Server::new();
        let gone = "-ERR The client ID you want redirect to does not exist\r\n";
        let opt = "-ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, \
                   and then re-enabling it with a different mode.\r\n";
        let bcast = "-ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
                     and then re-enabling it with a different mode.\r\n";
        let not_tracking = "-ERR CLIENT CACHING can be called only when the client is in tracking mode \
                            with OPTIN or OPTOUT mode enabled\r\n";
        let rows = [
            ("client tracking x", "-ERR syntax error\r\n"),
            ("client tracking on foo", "-ERR syntax error\r\n"),
            ("client tracking on redirect", "-ERR syntax error\r\n"),
            ("client tracking on redirect 0", gone),
            ("client tracking on redirect 9999", gone),
            ("client tracking off redirect 9999", gone),
            ("client tracking on redirect x", "-ERR value is not an integer or out of range\r\n"),
            (
                "client tracking on redirect 1 redirect 1",
                "-ERR A client can only redirect to a single other client\r\n",
            ),
            (
                "client tracking on prefix a",
                "-ERR PREFIX option requires BCAST mode to be enabled\r\n",
            ),
            (
                "client tracking on bcast optin",
                "-ERR OPTIN and OPTOUT are not compatible with BCAST\r\n",
            ),
            (
                "client tracking on optin optout",
                "-ERR You can't specify both OPTIN mode and OPTOUT mode\r\n",
            ),
            ("client caching yes", not_tracking),
            ("client getredir", ":-1\r\n"),
            ("client tracking on optin", "+OK\r\n"),
            ("client getredir", ":0\r\n"),
            ("client tracking on optout", opt),
            ("client tracking on bcast", bcast),
            (
                "client caching no",
                "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.\r\n",
            ),
            ("client caching x", "-ERR syntax error\r\n"),
            ("client caching yes", "+OK\r\n"),
            (
                "client trackinginfo",
                "*6\r\n$5\r\nflags\r\n*3\r\n$2\r\non\r\n$5\r\noptin\r\n$11\r\ncaching-yes\r\n\
                 $8\r\nredirect\r\n:0\r\n$8\r\nprefixes\r\n*0\r\n",
            ),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
    }

    #[test]
    fn prefixes_do_not_overlap() {
        let mut server = Server::new();
        let overlap = ". Prefixes for a single client must not overlap.\r\n";
        let existing = format!("-ERR Prefix 'foo' overlaps with an existing prefix 'foo'{overlap}");
        let provided =
            format!("-ERR Prefix 'foobar' overlaps with another provided prefix 'foo'{overlap}");
        let everything = format!("-ERR Prefix 'zz' overlaps with an existing prefix ''{overlap}");
        let rows = [
            ("client tracking on bcast prefix foobar prefix foo", &*provided),
            ("client tracking on bcast prefix foo", "+OK\r\n"),
            ("client tracking on bcast prefix foo", &existing),
            ("client tracking on bcast", "+OK\r\n"),
            ("client tracking on bcast prefix zz", &everything),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
        server.line("hello 3");
        let rows = [
            (
                "client trackinginfo",
                "%3\r\n$5\r\nflags\r\n~2\r\n$2\r\non\r\n$5\r\nbcast\r\n\
                 $8\r\nredirect\r\n:0\r\n$8\r\nprefixes\r\n*2\r\n$0\r\n\r\n$3\r\nfoo\r\n",
            ),
            ("reset", "+RESET\r\n"),
            ("client getredir", ":-1\r\n"),
        ];
        for (line, expected) in rows {
            server.check(line, expected);
        }
        assert_eq!(server.node().connections().tracking().clients(), 0);
        assert_eq!(server.node().connections().tracking().counts(), (0, 0, 0));
    }

    #[test]
    fn readers_are_notified_once_per_change() {
        let mut server = Server::new();
        let mut writer = server.other_session();
        server.line("client tracking on");
        server.line("mset a 1 b 1 {c}1 1 {c}2 1");
        server.line("get a");
        server.line("mget {c}1 {c}2 absent");
        assert_eq!(server.node().connections().tracking().counts(), (4, 4, 0));
        other(
            &mut server,
            &mut writer,
            &["incr b", "incr a", "incr a", "set {c}2 x", "set absent 1"],
        );
        let expected = sent(&[
            (1, false, "invalidate a"),
            (1, false, "invalidate {c}2"),
            (1, false, "invalidate absent"),
        ]);
        assert_eq!(mail(&server), expected);
        // No-ops send no invalidation. A client's own changes do, unless it has set NOLOOP.
        server.line("get b");
        other(&mut server, &mut writer, &["del nothing", "set b 2 nx", "append", "lpush b"]);
        assert_eq!(mail(&server), []);
        server.line("set b 3");
        assert_eq!(mail(&server), sent(&[(1, false, "invalidate b")]));
        server.line("client tracking on noloop");
        server.line("get b");
        server.line("set b 3");
        assert_eq!(mail(&server), []);
        server.line("get b");
        server.line("client tracking off");
        other(&mut server, &mut writer, &["set b 4"]);
        assert_eq!(mail(&server), []);
    }

    #[test]
    fn expiry_flush_and_a_full_table_also_invalidate() {
        let mut server = Server::new();
        let mut writer = server.other_session();
        server.line("client tracking on noloop");
        server.line("set a 1 px 100");
        assert_eq!(server.line("get a"), "$1\r\n1\r\n");
        base::poll::until(|| server.line("exists a") != ":1\r\n");
        assert_eq!(mail(&server), sent(&[(1, false, "invalidate a")]));
        server.line("get b");
        other(&mut server, &mut writer, &["flushall"]);
        assert_eq!(mail(&server), sent(&[(1, false, "invalidate _")]));
        assert_eq!(server.node().connections().tracking().counts(), (0, 0, 0));
        (0..20).for_each(|at| drop(server.line(&format!("get key{at}"))));
        server.line("config set tracking-table-max-keys 5");
        assert_eq!(
            (mail(&server).len(), server.node().connections().tracking().counts()),
            (15, (5, 5, 0))
        );
        server.line("get another");
        assert_eq!(
            (mail(&server).len(), server.node().connections().tracking().counts()),
            (1, (5, 5, 0))
        );
    }

    #[test]
    fn prefixes_get_one_message_each() {
        let mut server = Server::new();
        let mut writer = server.other_session();
        server.line("client tracking on bcast prefix a prefix b noloop");
        other(&mut server, &mut writer, &["mset a1 1 b1 1 c 1 a2 1 a2 2"]);
        let expected = sent(&[(1, false, "invalidate a1 a2"), (1, false, "invalidate b1")]);
        assert_eq!(mail(&server), expected);
        server.line("set a1 x");
        assert_eq!(
            (mail(&server), server.node().connections().tracking().counts()),
            (vec![], (0, 0, 2))
        );
    }

    #[test]
    fn redirection_and_its_end() {
        let mut server = Server::new();
        let mut writer = server.other_session();
        let receiver = server.other_session();
        let id = receiver.info.id;
        server.line(&format!("client tracking on redirect {id}"));
        server.check("client getredir", &format!(":{id}\r\n"));
        assert!(server.line("client info").contains(" flags=t "));
        server.line("get a");
        other(&mut server, &mut writer, &["set a 1"]);
        assert_eq!(mail(&server), sent(&[(id, true, "invalidate a")]));
        server.node().connections().clients().remove(id);
        server.line("get a");
        other(&mut server, &mut writer, &["set a 1"]);
        let broken = format!("tracking-redir-broken :{id}");
        assert_eq!(mail(&server), sent(&[(1, false, &broken)]));
        assert!(server.line("client info").contains(" flags=tR "));
        assert!(server.line("client info").contains(&format!(" redir={id} ")));
        assert!(server.line("client trackinginfo").contains("broken_redirect"));
    }

    #[test]
    fn only_opted_in_keys_are_tracked() {
        let mut server = Server::new();
        server.line("client tracking on optin");
        for line in ["get a", "client caching yes", "get b", "get c"] {
            server.line(line);
        }
        for line in ["client caching yes", "multi", "get d", "get e", "exec", "get f"] {
            server.line(line);
        }
        assert_eq!(server.node().connections().tracking().counts(), (3, 3, 0));
        server.line("client tracking off");
        server.line("client tracking on optout");
        for line in ["client caching no", "get g", "get h"] {
            server.line(line);
        }
        assert_eq!(server.node().connections().tracking().counts(), (4, 4, 0));
    }

    #[test]
    fn a_transaction_invalidates_at_its_end_and_a_later_read_counts() {
        let mut server = Server::new();
        let mut writer = server.other_session();
        server.line("client tracking on noloop");
        for line in ["get a", "multi", "set a 1", "get a"] {
            server.line(line);
        }
        server.check("exec", "*2\r\n+OK\r\n$1\r\n1\r\n");
        assert_eq!(mail(&server), []);
        let mark = server.session.mail_mark;
        assert_eq!(mark, server.node().connections().loops().mailboxes()[0].sent());
        other(&mut server, &mut writer, &["multi", "set a 2", "set b 1", "exec"]);
        assert_eq!(mail(&server), sent(&[(1, false, "invalidate a")]));
        server.line("get b");
        assert_eq!(server.session.mail_mark, mark + 1);
    }
}
