//! The picture: a row for each node, a bar for each step, one axis, and who held the VIP.

use std::fmt::Write;

use super::canvas::{BAR, Canvas, TEXT, escape};
use super::label::{Label, width};
use super::scale::Scale;
use super::{Document, Hold, HoldEnd, Outcome, duration};

/// The shape of the picture: for a screen, or for a phone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Wide,
    Narrow,
}

pub(super) const STYLE: &str = include_str!("picture.css");

/// Draws a picture that stands alone. Each element has a line, because people read the golden files.
pub fn svg(document: &Document, shape: Shape) -> String {
    let wide = shape == Shape::Wide;
    let (total, margin) = if wide { (1200.0, 24.0) } else { (360.0, 10.0) };
    let (zero, end) = document.extent().unwrap_or((0.0, 1.0));
    let mut busy: Vec<(f64, f64)> = Vec::new();
    for node in &document.nodes {
        busy.extend(node.begin().zip(node.runs.first()).map(|(begin, run)| (begin, run.started)));
        busy.extend(node.runs.iter().map(|r| (r.kernel.unwrap_or(r.started).min(r.started), r.ended)));
    }
    busy.extend(document.vip.iter().flat_map(|h| [(h.from, h.from + 1.0), (h.to - 1.0, h.to)]));
    if busy.is_empty() {
        busy.push((zero, end));
    }
    let scale = Scale::new(busy, margin, total - margin);
    let id = if wide { "kw" } else { "kn" };
    let mut canvas = Canvas { out: String::new(), y: 12.0, scale, zero, wide, id };
    canvas.head(document, total - 2.0 * margin);
    let top = canvas.y;
    canvas.y += 20.0;
    if !document.vip.is_empty() {
        canvas.vip(&document.vip);
    }
    for node in &document.nodes {
        canvas.node(node);
    }
    let height = canvas.y + 6.0;
    let axis = canvas.axis(top, height - 6.0);
    let title = escape(&title(document));
    let headline = escape(&document.headline());
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"kp\" viewBox=\"0 0 {total} {height:.0}\" width=\"{total}\" height=\"{height:.0}\" role=\"img\" aria-label=\"{title}: {headline}\">\n\
         <style>\n{STYLE}</style>\n\
         <defs><pattern id=\"{id}\" width=\"7\" height=\"7\" patternUnits=\"userSpaceOnUse\" patternTransform=\"rotate(45)\">\
         <rect class=\"wait\" width=\"7\" height=\"7\"/><line class=\"stripe\" x1=\"0\" y1=\"0\" x2=\"0\" y2=\"7\"/></pattern></defs>\n\
         <rect class=\"bg\" width=\"100%\" height=\"100%\"/>\n{axis}{}</svg>\n",
        canvas.out
    )
}

pub(super) fn title(document: &Document) -> String {
    match &document.cluster {
        Some(name) => format!("Cluster bootstrap of {name}"),
        None => "Cluster bootstrap".into(),
    }
}

impl Canvas {
    fn head(&mut self, document: &Document, room: f64) {
        let left = self.scale.left;
        let mut label = Label::new(left, 17.0, room, &[("h", title(document))]);
        label.lines.extend(Label::new(left, 13.0, room, &[("dim", document.headline())]).lines);
        for (n, (class, line)) in label.lines.iter().enumerate() {
            self.y += if n == 0 { 12.0 } else { 19.0 };
            let (y, line) = (self.y, line.clone());
            self.text(left, y, class, &line);
        }
        self.y += 12.0;
        // The legend has only what the picture has. A key without a class is hatched, as waits are.
        let spans = || document.nodes.iter().flat_map(|n| &n.runs).flat_map(|r| &r.spans);
        let mut keys = vec![
            (Some("boot"), "power-on and boot"),
            (Some("work"), "step running"),
            (Some("idle"), "unchanged"),
        ];
        keys.extend(spans().any(|s| s.waited() > 0.0).then_some((None, "waiting")));
        keys.extend(spans().any(|s| s.again).then_some((Some("again"), "retried")));
        keys.extend(spans().any(|s| s.outcome == Outcome::Failed).then_some((Some("badbar"), "failed")));
        keys.extend(spans().any(|s| s.outcome == Outcome::Cut).then_some((Some("cut"), "interrupted")));
        keys.extend((!document.vip.is_empty()).then_some((Some("vip"), "VIP owner")));
        let mut x = left;
        for (class, text) in keys {
            let wide = 18.0 + width(text, TEXT) + 16.0;
            if x + wide > self.scale.right + 16.0 && x > left {
                x = left;
                self.y += 19.0;
            }
            let y = self.y;
            let fill = if class.is_none() { format!(" fill=\"url(#{})\"", self.id) } else { String::new() };
            let class = class.unwrap_or_default();
            let _ = writeln!(
                self.out,
                "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"12\" height=\"12\" rx=\"2\" class=\"{class}\"{fill}/>",
                y
            );
            self.text(x + 18.0, y + 10.5, "dim", text);
            x += wide;
        }
        self.y += 24.0;
    }

    fn axis(&self, top: f64, bottom: f64) -> String {
        let mut out = String::new();
        for (seconds, x) in self.scale.ticks(self.zero) {
            let text = if seconds < 120.0 && seconds.fract().abs() > 1e-9 {
                format!("{seconds:.1} s")
            } else if seconds <= 600.0 {
                format!("{seconds:.0} s")
            } else {
                duration(seconds).replace(" 0 s", "").replace(" 0 min", "")
            };
            let half = width(&text, 11.0) / 2.0;
            let at = x.clamp(self.scale.left + half - 2.0, self.scale.right - half + 2.0);
            let _ = writeln!(
                out,
                "<line class=\"g\" x1=\"{x:.1}\" x2=\"{x:.1}\" y1=\"{:.1}\" y2=\"{bottom:.1}\"/>\
                 <text x=\"{at:.1}\" y=\"{:.1}\" class=\"dim\" text-anchor=\"middle\" font-size=\"11\">{text}</text>",
                top + 14.0,
                top + 9.0
            );
        }
        for (x, seconds) in self.scale.folds() {
            let _ = writeln!(
                out,
                "<path class=\"l\" fill=\"none\" d=\"M{:.1} {:.1}V{bottom:.1}M{:.1} {:.1}V{bottom:.1}\" stroke-dasharray=\"2 3\">\
                 <title>{} of inactivity omitted</title></path>",
                x - 4.0,
                top + 14.0,
                x + 4.0,
                top + 14.0,
                duration(seconds)
            );
        }
        out
    }

    fn vip(&mut self, holds: &[Hold]) {
        self.y += 14.0;
        let (left, y) = (self.scale.left, self.y);
        self.text(left, y, "n", "VIP");
        let last = holds.last().map_or(String::new(), |h| match h.end {
            HoldEnd::Open => format!("current owner: {}", h.node),
            _ => format!("last owner: {}", h.node),
        });
        self.text(left + width("VIP", 14.0) + 12.0, y, "dim", &last);
        self.y += 7.0;
        let top = self.y;
        let mut labels = Vec::new();
        for hold in holds {
            let (x, wide) = (self.scale.x(hold.from), self.scale.x(hold.to) - self.scale.x(hold.from));
            let end = match hold.end {
                HoldEnd::GivenUp => "then released it",
                HoldEnd::Taken => "then lost it to another node or rebooted",
                HoldEnd::Open => "and still owned it at the end of the record",
            };
            let about = format!(
                "{} owned the VIP from {} to {}, {end}",
                hold.node,
                self.since(hold.from),
                self.since(hold.to)
            );
            let bar = self.rect(hold.from, hold.to, top, BAR, "vip");
            let _ = write!(self.out, "<g tabindex=\"0\"><title>{}</title>{bar}", escape(&about));
            if width(&hold.node, TEXT) + 12.0 <= wide {
                self.text(x + 6.0, top + 15.0, "in", &hold.node);
            } else {
                labels.push(Label::new(x, TEXT, 150.0, &[("", hold.node.clone())]));
            }
            let _ = writeln!(self.out, "</g>");
        }
        self.y += BAR;
        self.labels(labels);
        self.y += 12.0;
    }
}
