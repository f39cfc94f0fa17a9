//! The exit codes of all commands, as `kindling --help` documents them.

pub const DONE: u8 = 0;
/// A step failed, and trying again can help.
pub const FAILED: u8 = 1;
/// The command line is wrong.
pub const USAGE: u8 = 2;
/// `status`: not finished yet.
pub const RUNNING: u8 = 3;
/// `status`: the agent has never run here.
pub const NEVER_RAN: u8 = 4;
/// A file is wrong, or the machine does not suit its role: the operator must change something. The unit does not
/// try again (EX_CONFIG of sysexits.h).
pub const CONFIG: u8 = 78;
/// `up` after Ctrl-C: 128 and the number of SIGINT, as shells have it.
pub const INTERRUPTED: u8 = 130;
