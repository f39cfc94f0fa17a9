//! Draws the timeline of a cluster's bootstrap from its nodes' records.
//!
//! *Moments* come from status files and serial logs ([`collect`]), become *runs* of *spans* ([`fold`]), and are placed
//! on one axis ([`align`]). The *document* is then drawn as SVG ([`mod@draw`]) or as an HTML page ([`mod@page`]). Only
//! the collection does input or output.

mod align;
mod canvas;
mod collect;
mod document;
mod draw;
mod fold;
mod label;
mod page;
mod row;
mod scale;
mod serial;
mod vip;

pub use align::Align;
pub use collect::{ReadError, from_nodes, of_record, read};
use document::duration;
pub use document::{Document, Hold, HoldEnd, Node, Outcome, Run, Span, Wait};
pub use draw::{Shape, svg};
pub use page::page;
