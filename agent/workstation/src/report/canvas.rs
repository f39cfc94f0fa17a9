//! Draws texts, bars, and the labels below a row.

use std::fmt::Write;

use super::duration;
use super::label::{Label, place};
use super::scale::Scale;
use model::text::hidden::is_hidden;

pub(super) const TEXT: f64 = 12.0;
pub(super) const BAR: f64 = 22.0;
const LINE: f64 = 15.0;
/// The most labels below a row. Nobody could read more, and the time to place them grows with their cube.
const MAX_LABELS: usize = 60;

pub(super) struct Canvas {
    pub(super) out: String,
    pub(super) y: f64,
    pub(super) scale: Scale,
    pub(super) zero: f64,
    pub(super) wide: bool,
    /// The id of the hatching, which must differ between the pictures of one page.
    pub(super) id: &'static str,
}

impl Canvas {
    pub(super) fn text(&mut self, x: f64, y: f64, class: &str, text: &str) {
        let _ =
            writeln!(self.out, "<text x=\"{x:.1}\" y=\"{y:.1}\" class=\"{class}\">{}</text>", escape(text));
    }

    pub(super) fn rect(&self, from: f64, to: f64, y: f64, height: f64, class: &str) -> String {
        let (x, width) = (self.scale.x(from), (self.scale.x(to) - self.scale.x(from)).max(1.5));
        format!(
            "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" class=\"{class}\"/>"
        )
    }

    pub(super) fn since(&self, at: f64) -> String {
        duration(at - self.zero)
    }

    /// Draws labels below the row that ends at `y`, each with a line to its bar.
    pub(super) fn labels(&mut self, mut labels: Vec<Label>) {
        let surplus = labels.len().saturating_sub(MAX_LABELS);
        if surplus > 0 {
            labels.drain(..=surplus);
            let text = format!("{} earlier labels omitted", surplus + 1);
            labels.insert(0, Label::new(self.scale.left, TEXT, 300.0, &[("dim", text)]));
        }
        let height = place(&mut labels, self.scale.left, self.scale.right, LINE);
        let top = self.y + 7.0;
        for label in &labels {
            let x = label.anchor + 0.5;
            // The line runs down next to the label's text, or stops at the top of a text below it.
            let beside = label.x >= label.anchor - 0.5 || label.x + label.width <= label.anchor + 0.5;
            let (from, to) = (self.y + 1.0, top + label.y + if beside { LINE - 4.0 } else { 1.0 });
            let _ = writeln!(
                self.out,
                "<line class=\"l\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{from:.1}\" y2=\"{to:.1}\"/>"
            );
        }
        for label in &labels {
            for (n, (class, line)) in label.lines.iter().enumerate() {
                let y = top + label.y + LINE * n as f64 + 11.0;
                if label.x + label.width <= label.anchor + 0.5 {
                    let _ = writeln!(
                        self.out,
                        "<text x=\"{:.1}\" y=\"{y:.1}\" class=\"{class}\" text-anchor=\"end\">{}</text>",
                        label.anchor - 4.0,
                        escape(line)
                    );
                } else {
                    let indent = if label.x >= label.anchor - 0.5 { 4.0 } else { 0.0 };
                    self.text(label.x + indent, y, class, line);
                }
            }
        }
        if !labels.is_empty() {
            self.y = top + height;
        }
    }
}

/// Escapes the characters that mean something in XML, and replaces hidden characters by a blank.
pub(super) fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            c if is_hidden(c) => out.push(' '),
            c => out.push(c),
        }
    }
    out
}
