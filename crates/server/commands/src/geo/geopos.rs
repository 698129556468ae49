//! GEOPOS key [member ...]: returns the coordinates of members.

use super::coordinates::write_position;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use values::SortedSet;
use values::geo::Position;

/// GEOPOS.
pub const GEOPOS: Command = Command {
    spec: CommandSpec {
        name: "geopos",
        since: "3.2.0",
        group: Group::Geo,
        summary: "Returns the coordinates of members as longitude and latitude.",
        complexity: "O(1) for each member.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[Arg::key("key"), Arg::bytes("member").optional().multiple()],
        reply: &[ReplyShape::Array("One pair per member, or null for a missing member.")],
        ..CommandSpec::EMPTY
    },
    run: geopos,
    subcommands: &[],
};

fn geopos(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let set = cx.keys.read::<SortedSet>(key)?;
    let mut positions = Vec::with_capacity(args.left());
    while let Some(member) = args.next() {
        let score = set.as_ref().and_then(|set| set.score(member));
        positions.push(score.map(Position::of_score));
    }
    cx.reply.array(positions.len());
    for point in positions {
        match point {
            Some(point) => write_position(cx, point),
            None => cx.reply.null_array(),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;

    /// The expected coordinates come from Redis.
    #[test]
    fn positions_in_both_protocols() {
        let mut server = Server::new();
        server.check("geoadd k 0 0 d 180 85.05112878 b", ":2\r\n");
        let [east, north] = ["2.682209014892578e-6", "1.2673605809254695e-6"];
        server.check(
            "geopos k d nope",
            &format!("*2\r\n*2\r\n$20\r\n{east}\r\n$21\r\n{north}\r\n*-1\r\n"),
        );
        server.check("geopos k b", "*1\r\n*2\r\n$3\r\n180\r\n$11\r\n85.05112878\r\n");
        server.check("geopos k", "*0\r\n");
        server.check("geopos nope x", "*1\r\n*-1\r\n");
        server.line("hello 3");
        server.check("geopos k d nope", &format!("*2\r\n*2\r\n,{east}\r\n,{north}\r\n_\r\n"));
    }
}
