//! The settings of a destination while it is being filled.
//!
//! Import mode lasts for one session. The exclusion of other writers lasts from the first session until the cutover, also through
//! restarts and failovers, because the next scan would delete what they write in between.

use crate::connection::Connection;
use crate::error::Result;
use crate::servers::Servers;

const IMPORT_MODE: &str = "import-mode";
const EXCLUSIVE: &str = "import-exclusive";

/// Makes `primary` leave expiry and eviction to the copy, if it can. Otherwise, changed keys are copied by value.
pub(crate) fn start(primary: &mut Connection) -> Result<()> {
    primary.try_call(&["CONFIG", "SET", IMPORT_MODE, "yes"]).map(drop)
}

/// Turns import mode off. A rewrite of the configuration may have saved it in the meantime.
pub(crate) fn end(node: &mut Connection) -> Result<()> {
    turn_off(node, IMPORT_MODE)
}

/// Makes `node` reject the writes of other clients, if it can. Only Redoubt has the setting.
pub(crate) fn exclude_writers(node: &mut Connection) -> Result<()> {
    // Without this command, the node would reject the copy too.
    let may_import = node.try_call(&["CLIENT", "IMPORT-SOURCE", "OFF"])?.is_ok();
    if may_import
        && node.setting(EXCLUSIVE)?.is_some_and(|value| value == "no")
        && node.try_call(&["CONFIG", "SET", EXCLUSIVE, "yes"])?.is_ok()
    {
        node.rewrite_config()?;
    }
    Ok(())
}

/// Reverses [`exclude_writers`] on all reachable nodes. The primaries come first, because clients are waiting for them.
pub(crate) fn admit_writers(servers: &mut Servers) -> Result<()> {
    servers.primaries.iter_mut().try_for_each(|primary| turn_off(primary, EXCLUSIVE))?;
    servers.replicas()?.reachable.iter_mut().try_for_each(|replica| turn_off(replica, EXCLUSIVE))
}

fn turn_off(node: &mut Connection, setting: &str) -> Result<()> {
    if node.setting(setting)?.is_some_and(|value| value == "yes") {
        node.call(&["CONFIG", "SET", setting, "no"])?;
        node.rewrite_config()?;
    }
    Ok(())
}
