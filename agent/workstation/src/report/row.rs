//! The row of a node: a bar for each step of its runs.

use std::fmt::Write;

use super::canvas::{BAR, Canvas, TEXT, escape};
use super::label::{Label, shorten, width};
use super::{Node, Outcome, Run, Span, duration};

/// The width below which bars that follow each other share a label.
const MIN_LABELLED_WIDTH: f64 = 16.0;
/// The part of the axis from which on a wait gets a label.
const MIN_LABELLED_SHARE: f64 = 0.04;

/// Steps of a run that follow each other and share a label.
struct Item<'a> {
    spans: &'a [Span],
}

/// Returns a step's name, with its duration if that is known.
fn named(span: &Span) -> String {
    if span.seconds() >= 0.05 {
        format!("{} {}", span.step, duration(span.seconds()))
    } else {
        span.step.clone()
    }
}

impl Canvas {
    pub(super) fn node(&mut self, node: &Node) {
        self.y += 16.0;
        let (left, y) = (self.scale.left, self.y);
        self.text(left, y, "n", &node.name);
        let state = match node.last() {
            None => "nothing was recorded".into(),
            Some(run) => {
                let word = run.outcome.word();
                let runs =
                    if node.runs.len() > 1 { format!(", {} runs", node.runs.len()) } else { String::new() };
                format!("{word} at {}{runs}", self.since(run.ended))
            }
        };
        let about = node.role.iter().cloned().chain([state]).collect::<Vec<_>>().join(" · ");
        let x = left + width(&node.name, 14.0) + 12.0;
        let about = shorten(&about, TEXT, self.scale.right - x);
        self.text(x, y, "dim", &about);
        self.y += 7.0;
        let top = self.y;
        let mut labels = Vec::new();
        let mut begin = node.begin();
        for (n, run) in node.runs.iter().enumerate() {
            if let Some(from) = begin.take().or(run.kernel).filter(|from| *from < run.started) {
                let bar = self.rect(from, run.started, top, BAR, "boot");
                let about = format!(
                    "{}: {} from {} to agent start",
                    node.name,
                    duration(run.started - from),
                    if n == 0 && node.powered_on == Some(from) { "power-on" } else { "kernel start" }
                );
                let _ = writeln!(self.out, "<g tabindex=\"0\"><title>{}</title>{bar}</g>", escape(&about));
            }
            self.run(node, run, n > 0, top, &mut labels);
        }
        self.y += BAR;
        self.labels(labels);
        self.y += 12.0;
    }

    fn run(&mut self, node: &Node, run: &Run, again: bool, top: f64, labels: &mut Vec<Label>) {
        for (n, span) in run.spans.iter().enumerate() {
            self.bar(node, run, n, span, top);
        }
        let widest = if self.wide { 300.0 } else { 190.0 };
        let long = (self.scale.right - self.scale.left) * MIN_LABELLED_SHARE;
        for item in self.items(run) {
            let span = &item.spans[0];
            let x = self.scale.x(span.started);
            let wide = self.scale.x(item.spans[item.spans.len() - 1].ended) - x;
            if item.spans.len() > 1 {
                let unchanged = item.spans.iter().all(|s| s.outcome == Outcome::Unchanged);
                let names: Vec<&str> = item.spans.iter().map(|s| s.step.as_str()).collect();
                let text = if again && unchanged && item.spans.len() > 2 {
                    format!("run {}: {} to {} unchanged", run.number, names[0], names[names.len() - 1])
                } else {
                    names.join(", ")
                };
                labels.push(Label::new(x, TEXT, widest, &[("", text)]));
                continue;
            }
            let name = named(span);
            let inside = match self.fits(span, wide) {
                Some(text) => {
                    self.text(x + 6.0, top + 15.0, "in", &text);
                    true
                }
                None => false,
            };
            let mut lines = Vec::new();
            if let Some(cause) = &span.cause {
                lines.push(("bad", shorten(&format!("{name} FAILED: {cause}"), TEXT, widest * 2.8)));
            } else if span.outcome == Outcome::Cut {
                lines.push(("bad", format!("{name}, interrupted")));
            } else if !inside {
                lines.push(("", name));
            }
            if let Some(wait) = span.longest_wait()
                && self.scale.x(wait.to) - self.scale.x(wait.from) > long
            {
                let text = format!("waited {}: {}", duration(span.waited()), wait.what);
                lines.push(("w", shorten(&text, TEXT, widest * 2.0)));
            }
            if !lines.is_empty() {
                labels.push(Label::new(x, TEXT, widest, &lines));
            }
        }
    }

    /// The text on a bar: the step with its time, without it, or nothing.
    fn fits(&self, span: &Span, wide: f64) -> Option<String> {
        let long = named(span);
        // White text cannot be read on the colour of waits.
        let waits = span.waits.iter().filter(|w| w.idle);
        let start = self.scale.x(span.started);
        let free = waits.map(|w| self.scale.x(w.from) - start).fold(wide, f64::min);
        [long, span.step.clone()]
            .into_iter()
            .find(|text| width(text, TEXT) * 1.06 + 10.0 <= free)
            .filter(|_| span.outcome != Outcome::Unchanged)
    }

    fn items<'a>(&self, run: &'a Run) -> Vec<Item<'a>> {
        let small = |s: &Span| {
            self.scale.x(s.ended) - self.scale.x(s.started) < MIN_LABELLED_WIDTH
                && !matches!(s.outcome, Outcome::Failed | Outcome::Cut)
        };
        run.spans.chunk_by(|a, b| small(a) && small(b)).map(|spans| Item { spans }).collect()
    }

    /// The text that a reader who points at a bar gets: all that was recorded of the step.
    fn about(&self, node: &Node, run: &Run, span: &Span) -> String {
        let mut about = format!(
            "{}: {} {}, from {} to {} ({})",
            node.name,
            span.step,
            span.outcome.word(),
            self.since(span.started),
            self.since(span.ended),
            duration(span.seconds())
        );
        if let Some(title) = &span.title {
            let _ = write!(about, "\n{title}");
        }
        if run.number > 1 {
            let _ = write!(about, "\nrun {}", run.number);
        }
        for wait in &span.waits {
            let (from, seconds) = (self.since(wait.from), duration(wait.to - wait.from));
            let _ = write!(about, "\n{from} for {seconds}: {}", wait.what);
        }
        if let Some(cause) = &span.cause {
            let _ = write!(about, "\ncause: {cause}");
        }
        if let Some(remedy) = &span.remedy {
            let _ = write!(about, "\nremedy: {remedy}");
        }
        about
    }

    fn bar(&mut self, node: &Node, run: &Run, n: usize, span: &Span, top: f64) {
        let class = match span.outcome {
            Outcome::Unchanged => "idle",
            _ if span.again => "again",
            _ if n % 2 == 1 => "work2",
            _ => "work",
        };
        let about = self.about(node, run, span);
        let bar = self.rect(span.started, span.ended, top, BAR, class);
        let lines: Vec<String> = about.lines().map(escape).collect();
        let _ = write!(self.out, "<g tabindex=\"0\"><title>{}</title>{bar}", lines.join("\n"));
        for wait in span.waits.iter().filter(|w| w.idle) {
            let (x, wide) = (self.scale.x(wait.from), self.scale.x(wait.to) - self.scale.x(wait.from));
            if wide >= 0.5 {
                let _ = write!(
                    self.out,
                    "<rect x=\"{x:.1}\" y=\"{top:.1}\" width=\"{wide:.1}\" height=\"{BAR}\" fill=\"url(#{})\"/>",
                    self.id
                );
            }
        }
        let end = self.scale.x(span.ended).max(self.scale.x(span.started) + 1.5);
        if span.outcome == Outcome::Failed {
            // A cross at the bar's end.
            let (x, y) = (end, top + BAR / 2.0);
            let _ = write!(
                self.out,
                "<rect x=\"{:.1}\" y=\"{top:.1}\" width=\"3\" height=\"{BAR}\" class=\"badbar\"/><path class=\"x\" d=\"M{:.1} {:.1}l8 8m0 -8l-8 8\"/>",
                x - 3.0,
                x + 3.0,
                y - 4.0
            );
        } else if span.outcome == Outcome::Cut {
            let _ = write!(
                self.out,
                "<path class=\"cut\" d=\"M{end:.1} {:.1}V{:.1}\"/>",
                top - 3.0,
                top + BAR + 3.0
            );
        }
        let _ = writeln!(self.out, "</g>");
    }
}
