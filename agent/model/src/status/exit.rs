//! Defines the exit codes of all commands, as `kindling --help` documents them.

pub const DONE: u8 = 0;
/// A step failed, and a retry may succeed.
pub const FAILED: u8 = 1;
/// The command line is invalid.
pub const USAGE: u8 = 2;
/// `kindling status`: the agent has not finished yet.
pub const RUNNING: u8 = 3;
/// `kindling status`: the agent has never run on this node.
pub const NEVER_RAN: u8 = 4;
/// A file is invalid, or the node does not meet the requirements of its role (EX_CONFIG in sysexits.h). The
/// operator must fix the cause, so the unit does not retry.
pub const CONFIG: u8 = 78;
/// `kindling up` was interrupted by Ctrl-C. By shell convention, the code is 128 + SIGINT.
pub const INTERRUPTED: u8 = 130;
