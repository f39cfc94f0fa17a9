//! An HTML page around the picture: one file that loads no other.

use std::fmt::Write;

use super::canvas::escape;
use super::draw::{STYLE, Shape, svg, title};
use super::{Document, HoldEnd, Wait, duration};

const PAGE: &str = include_str!("page.css");

/// A script that shows below the picture the title of the bar that is pointed at or tapped.
const SCRIPT: &str = include_str!("page.js");

pub fn page(document: &Document) -> String {
    let name = escape(&title(document));
    let mut out = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
         <meta name=\"viewport\" content=\"width=device-width,initial-scale=1\">\n<title>{name}: {}</title>\n\
         <style>\n{STYLE}{PAGE}</style>\n</head>\n<body class=\"kp\">\n<main>\n",
        escape(&document.headline())
    );
    for (id, shape) in [("wide", Shape::Wide), ("narrow", Shape::Narrow)] {
        // The page has the style already.
        let picture = svg(document, shape).replacen(&format!("<style>\n{STYLE}</style>\n"), "", 1);
        let _ = write!(out, "{}", picture.replacen("<svg ", &format!("<svg id=\"{id}\" "), 1));
    }
    out.push_str("<div id=\"about\" role=\"status\">Hover over or tap a bar to see what the step did and what it waited for.</div>\n");
    if !document.notes.is_empty() {
        out.push_str("<h2>Notes on timing</h2>\n<ul>\n");
        for note in &document.notes {
            let _ = writeln!(out, "<li>{}</li>", escape(note));
        }
        out.push_str("</ul>\n");
    }
    steps(document, &mut out);
    moves(document, &mut out);
    let _ = write!(out, "</main>\n<script>{SCRIPT}</script>\n</body>\n</html>\n");
    out
}

fn steps(document: &Document, out: &mut String) {
    let zero = document.extent().map_or(0.0, |(begin, _)| begin);
    out.push_str(
        "<h2>All steps</h2>\n<table>\n<caption>Start times are in seconds from the beginning of the timeline</caption>\n<thead><tr><th>node</th><th>run</th><th>step</th>\
         <th>start</th><th>duration</th><th>wait time</th><th>outcome</th><th>messages</th></tr></thead>\n<tbody>\n",
    );
    for node in &document.nodes {
        for run in &node.runs {
            for span in &run.spans {
                let mut words: Vec<String> = span.title.iter().cloned().collect();
                words.extend(span.waits.iter().map(said));
                words.extend(span.cause.iter().map(|c| format!("cause: {c}")));
                words.extend(span.remedy.iter().map(|r| format!("remedy: {r}")));
                let waited = if span.waited() > 0.0 { duration(span.waited()) } else { String::new() };
                let cell = |class: &str, head: &str, text: &str| {
                    let head = if head.is_empty() || text.is_empty() {
                        String::new()
                    } else {
                        format!(" data-h=\"{head}\"")
                    };
                    format!("<td class=\"{class}\"{head}>{}</td>", escape(text))
                };
                let cells = [
                    cell("num", "run", &run.number.to_string()),
                    cell("step", "", &span.step),
                    cell("num", "start", &format!("{:.1} s", span.started - zero)),
                    cell("num", "duration", &duration(span.seconds())),
                    cell("num", "wait time", &waited),
                    cell("", "", span.outcome.word()),
                    cell("what", "", &words.join("; ")),
                ];
                let bad = if span.cause.is_some() { " class=\"failed\"" } else { "" };
                let _ = writeln!(
                    out,
                    "<tr{bad}><th scope=\"row\">{}</th>{}</tr>",
                    escape(&node.name),
                    cells.concat()
                );
            }
        }
    }
    out.push_str("</tbody>\n</table>\n");
}

fn said(wait: &Wait) -> String {
    let seconds = wait.to - wait.from;
    if seconds >= 0.05 { format!("{} ({})", wait.what, duration(seconds)) } else { wait.what.clone() }
}

fn moves(document: &Document, out: &mut String) {
    if document.vip.is_empty() {
        return;
    }
    let zero = document.extent().map_or(0.0, |(begin, _)| begin);
    out.push_str("<h2>VIP ownership</h2>\n<table class=\"few\">\n<thead><tr><th>node</th><th>from</th><th>to</th><th>outcome</th></tr></thead>\n<tbody>\n");
    for hold in &document.vip {
        let end = match hold.end {
            HoldEnd::GivenUp => "released the VIP",
            HoldEnd::Taken => "lost the VIP to another node or rebooted",
            HoldEnd::Open => "still owned the VIP",
        };
        let _ = writeln!(
            out,
            "<tr><th scope=\"row\">{}</th><td class=\"num\" data-h=\"from\">{:.1} s</td><td class=\"num\" data-h=\"to\">{:.1} s</td><td>{end}</td></tr>",
            escape(&hold.node),
            hold.from - zero,
            hold.to - zero
        );
    }
    out.push_str("</tbody>\n</table>\n");
}
